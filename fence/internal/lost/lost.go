// Package lost describes a guard whose marks are gone, in the same words for every store. Such a guard accepts stale
// tokens, so it must never look like a new guard.
package lost

import "github.com/highwater/highwater/internal/hint"

const raise = "highwater fence raise TARGET --from-authority"

// Finding is reported from the reinstallation until all marks have been raised.
const Finding = "the marks were lost, so stale tokens are accepted; keep writers stopped and run " + raise

// Error returns an error which says that the guard's own data is gone, and which matches notInstalled. evidence is the
// text that says what shows that there was a guard.
func Error(notInstalled error, evidence string) error {
	return hint.With(marksError{notInstalled, evidence},
		"stop the writers, run highwater fence install again with all its options, and then "+raise)
}

// RaiseError is [Error] for a guard that raising all marks repairs.
func RaiseError(notInstalled error, evidence string) error {
	return hint.With(marksError{notInstalled, evidence}, "run "+raise)
}

type marksError struct {
	notInstalled error
	evidence     string
}

func (e marksError) Error() string        { return "the guard has lost its marks: " + e.evidence }
func (e marksError) Is(target error) bool { return target == e.notInstalled }
