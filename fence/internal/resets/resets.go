// Package resets runs a reset in a store that has no transaction over several marks.
package resets

import (
	"fmt"
	"os"
	"os/user"
	"slices"
	"time"

	"github.com/highwater/highwater/fence"
)

// Shown is how many of the latest resets a guard's status lists.
const Shown = 20

// User names the operating system's user, for stores that have no accounts.
func User() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return fmt.Sprint("uid ", os.Getuid())
}

// Run calls lower for each mark of r, and returns the marks that were lowered, even with an error. It first calls
// record to log the reset, so that no crash leaves a lowered mark unrecorded. The record therefore counts all marks of
// r, whether or not they are lowered.
func Run(
	r fence.Reset, by string, record func(fence.ResetRecord) error, lower func(fence.NamedMark) (bool, error),
) (lowered []fence.NamedMark, err error) {
	if err := r.Check(); err != nil || len(r.Marks) == 0 {
		return nil, err
	}
	entry := fence.ResetRecord{At: time.Now().UTC(), By: by, Authority: r.Authority, To: r.To, Marks: int64(len(r.Marks))}
	for _, m := range r.Marks {
		entry.Highest = max(entry.Highest, m.Token)
	}
	if err := record(entry); err != nil {
		return nil, fmt.Errorf("recording the reset: %w", err)
	}
	for _, m := range r.Marks {
		done, err := lower(m)
		if err != nil {
			return lowered, err
		}
		if done {
			lowered = append(lowered, m)
		}
	}
	return lowered, nil
}

// Recent returns the last [Shown] records, newest first. records must be ordered oldest first.
func Recent[T any](records []T) []T {
	recent := slices.Clone(records[max(0, len(records)-Shown):])
	slices.Reverse(recent)
	return recent
}
