// Package apply runs highwater apply on Debian machines with a real systemd and sshd, while an application holds a lease.
// Its tests judge exit codes and the state of the machines, and little of the command's wording.
package apply
