// Package chaos tests Highwater's invariants against real processes. It is the machinery behind highwater chaos.
// Its API can change in any release.
//
// It has four parts:
//
//   - Processes (launcher*.go): [Cluster] starts, pauses and kills nodes. [Links], [Network] and [Disk] are the
//     connections and disks that can be disrupted. These are aliases: package internal/launcher documents their methods.
//   - Faults (faults*.go): each injects one kind of failure and repairs it.
//   - Workloads (workloads*.go): [Load] runs them on many [Caller]s, which record each request in a [History].
//   - The run: [Run] schedules faults under load, and passes the history to [Check]. For a cluster that it did not
//     start, it also checks beforehand that the load can run, and cleans up afterwards (existing*.go).
//
// docs/chaos.md lists the workloads and faults, and README.md describes the checks and the history format.
package chaos
