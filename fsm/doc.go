// Package fsm is the replicated state machine. It holds leases, sessions, queues,
// idempotency keys, history, events, the token counter, sequences and authority
// time, and defines the formats of log entries and snapshots.
//
// The package is machinery of the server. Its exported API stays compatible, but
// applications should use package client. Each command is defined in one op_*.go
// file, with its encoding, traits and effect; op.go explains the traits.
//
// # Pure
//
// A State reads no clock, generates no random numbers, does no I/O and starts no
// goroutines. Such inputs travel in the entry, so the same log gives the same
// state on every node. For the same reason, limits are constants or in the log.
// A digest of the applied entries and their effects (digest.go) lets nodes compare
// their states.
//
// # Time
//
// Time is a millisecond counter that only entries advance (State.Apply). An entry
// stored in a different term than it was stamped for has no effect, because its
// time may be outdated. Each entry expires leases first, so no command or query
// sees a lease past its deadline.
//
// # Waiting
//
// A waiter has one arrival number in all its queues, and holds nothing. A freed
// resource goes to the next waiter before the entry's next command (queue.go), and
// the entry's outcome lists the settled waits. A retry with an idempotency key
// (key.go) gets the first result, updated from the live lease or the history.
//
// A pool is a queue whose waiters take any of several resources (pool.go). A minimum
// hold keeps a resource from being granted again after its lease (min_hold.go).
//
// # Tokens
//
// The token counter is independent of the leases, and never falls (op_floor.go). A
// rate limit keeps one generation's tokens below the next one's automatic floor, and
// also below the floor that follows a rollback of storage (op_rollback.go).
//
// # Tenants
//
// A ledger counts each API key's records and their estimated memory (usage.go).
// Quotas travel in each command and the memory budget in a command of its own, so
// admission (op_budget.go) never depends on a replica's configuration or heap.
//
// # Memory
//
// Leases (leases.go) and idempotency keys (key_table.go) are packed into the pages of
// copy-on-write trees. History and events are packed into compressed queues. These
// layouts never leave the process, so they can change without a feature level. The
// less numerous records are immutable values in ordinary copy-on-write trees, because
// a Go map does not shrink.
//
// A snapshot shares all of these with the state, so it is written while entries are
// applied. Indexes are rebuilt when a snapshot is loaded.
//
// # Formats
//
// Old entries and snapshots must stay readable, so the codecs are explicit
// (codec.go, snapshot.go): a version, kinds that are never reused, and one
// encoding for each value. Unknown input stops the node, because skipping it would
// let replicas diverge. Golden files in testdata cover every version.
//
// # Levels
//
// During a rolling upgrade, a new version must behave like the old one. A log entry
// raises the feature level once every member supports it (op_level.go). The level selects
// entry and command kinds, their effects, limits, snapshot records and peer messages.
// To change one of these:
//
//  1. Increment NewestLevel.
//  2. Give the new command, record or response a new kind. Existing kinds keep their
//     numbers and layouts, and must stay readable.
//  3. Use the new kind or behaviour only if s.level (Info().Level in package cluster)
//     is at least the new level.
//  4. Keep backups readable by released binaries (Snapshot.Backup).
//  5. Add golden files.
package fsm
