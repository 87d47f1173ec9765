// Package supervisor runs a job that must not outlive a lease.
//
// The calling process renews the lease and sends each new deadline to a watchdog, a second copy of the executable:
//
//	caller ── watchdog ── command ── its descendants
//
// The watchdog kills the job when the deadline approaches or the caller dies. It has a session of its own and uses
// neither the network nor the standard streams, so whatever stops or blocks the caller does not affect it. If the
// watchdog dies, the caller kills the job. On Linux both are subreapers, so no descendant can leave the tree.
//
// With a controlling terminal, the job stays in the caller's process group, as under flock(1). Job control and
// pipelines then work without any help. Without a terminal, the job leads a process group of its own.
//
// To recognize signals that were sent to the whole process group on a terminal, the caller starts an idle cat process.
//
// If the caller was started with SIGHUP or SIGINT ignored, as under nohup, the job ignores that signal too. The job
// ignores SIGQUIT if it ignores SIGINT. All other terminating signals, including SIGPIPE, have their default effect in
// the job.
//
// Three races remain in the first milliseconds of the command:
//
//   - A Ctrl-C can be missed, and must be pressed again.
//   - On a terminal without a shell, as under ssh -t, Ctrl-Z is normally ignored, but can now suspend the caller and
//     the job. SIGCONT to their process group resumes them.
//   - A signal to the caller's process group can also reach the watchdog, but only if the caller runs on a terminal and
//     its group belongs to an outer PID namespace, as under nsenter --pid.
//
// The watchdog starts in this package's init function, so any binary that imports it can supervise a job.
package supervisor
