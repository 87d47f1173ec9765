// Package client is the Go client for a Highwater cluster. It is meant for applications, together with package lease,
// which has its requests and errors, and package fence, which presents tokens to guards.
//
//	c, err := client.New(client.Config{Endpoints: []string{"http://n1:8400", "http://n2:8400", "http://n3:8400"}})
//	...
//	defer c.Close()
//	held, err := c.Hold(ctx, lease.AcquireRequest{
//		Resource: "invoices/B-1042", Holder: "worker-7", Wait: time.Minute, Seal: fence.Guard(db),
//	})
//	if err != nil {
//		return err
//	}
//	defer held.Close()
//	return fence.InTx(held.Context(), db, nil, save)
//
// [Client.Hold] renews a lease in the background, and [Client.HoldSession] renews many leases with one heartbeat.
// In both cases, a request with a Limit acquires one slot of a pool. [Client.Election] elects a leader, and
// [Client.Allocator] hands out unique numbers. The other methods each make one API call. Package clienttest provides a
// client for tests, and the directory examples/go-client has a runnable example of each main call.
//
// A guard rejects the previous holder only after it has seen the new token. So either read inside a fenced
// transaction, or set Seal, which commits the token before Hold returns.
//
// # Errors
//
// A failed request returns a [*lease.Error]; test its kind with errors.Is(err, lease.ErrLeaseHeld).
// After [lease.ErrOutcomeUnknown] the request may have been applied, or may yet be. The same holds for an acquire whose
// API key is refused after it has queued. After any other error the request has no remaining effect.
// If the context ended, the error also matches the context's error.
//
// # Failover
//
// Any node serves any request. The client uses one endpoint until it fails or is slow to respond, and then also
// sends the request to the next one. Idempotency keys, generated unless the caller sets one, make that safe.
// Each address of an endpoint's name counts as an endpoint, unless Config.HTTP or a proxy chooses the address.
//
// After Config.RetryFor no more attempts start, except for waits (acquires with a Wait), background renewals and open
// event streams. Some calls have rules of their own:
//
//   - Next without a Key fails over after 2 s, and may then skip values.
//   - Backups and cluster changes fail over after 6 s. Restore, RemoveNode and MoveLeader without a target are never
//     repeated after an unknown outcome.
//   - An event stream that is silent for two heartbeats resumes at the next endpoint.
//   - Beyond 200 waiters, a wait is resent less often, so it may lose its place in the queue if its node freezes.
//
// After four writes through a follower, the client probes the other endpoints for the leader. It repeats the search
// after 1 s, doubling to once a minute until the leader changes. With one endpoint or OneAttempt it sends no probes.
//
// # Batching
//
// With more than four calls in progress, the client combines Acquire, Renew, Release and Next calls into batches. A
// call then waits for the previous request of its kind, for at most 10 ms, or up to 1 s for background renewals and
// while the cluster is slow. An invalid or forbidden call fails alone. Calls with a Key, Wait, With, Limit, MinHold,
// Replacing or httptrace context are never batched, nor is the acquire of [HeldSession.Hold]. See also
// Config.DisableBatching.
//
//   - A call whose context ends before its batch is sent is not applied. After that, its outcome is unknown: retries
//     still include it, and the client releases a lease that a retry returns for it.
//   - If the first attempt is not applied, as when a proxy blocks /v1/batch, each call is sent alone. Renewals and
//     releases stay together during an outage or overload.
//   - If an attempt's outcome is unknown, the batch is retried. Acquires share one idempotency key.
//   - The earliest deadline among the calls sets the failover delay for all.
//   - A grant that arrives after half of its TTL is renewed before Acquire returns.
//
// # Connections
//
// The client honours HTTP_PROXY and HTTPS_PROXY, and keeps idle connections for a minute. Waits may use half of the
// process's limit on open files. Other calls may use a quarter, of which a quarter is only for renewals and releases.
// Each event stream and backup has its own connection. With Config.HTTP none of this applies, and its own limits must
// leave room for renewals.
//
// The client limits how many of its waits are in the cluster's queues, and holds further waits back. A wait with a Key
// that the caller has set is exempt from that limit.
//
// # Deadlines
//
// A lease's deadline counts from before the request was sent, so it is never later than the cluster's. A process can
// still stall between checking its lease and writing. A guard rejects such a write; see package fence.
package client
