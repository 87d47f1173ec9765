// Package lost describes a guard whose marks are gone, in the same words for every store. Such a guard accepts stale
// tokens, so it must never look like a new guard.
package lost

import "github.com/highwater/highwater/internal/hint"

const raise = "highwater fence raise TARGET --from-authority"

// Finding is the text of the finding about a guard that has lost its marks. It is reported from the guard's
// reinstallation until all marks have been raised.
const Finding = "the marks were lost, so stale tokens are accepted; keep writers stopped and run " + raise

// Error returns an error which says that the guard's own data is gone, and which matches notInstalled. evidence is the
// text that says what shows that there was a guard.
func Error(notInstalled error, evidence string) error {
	return hint.With(marksError{notInstalled, evidence},
		"stop the writers, run highwater fence install again with all its options, and then "+raise)
}

// RaiseError is like [Error], but its hint says only to raise all marks. It is for a guard that needs no
// reinstallation.
func RaiseError(notInstalled error, evidence string) error {
	return hint.With(marksError{notInstalled, evidence}, "run "+raise)
}

type marksError struct {
	notInstalled error
	evidence     string
}

func (e marksError) Error() string        { return "the guard has lost its marks: " + e.evidence }
func (e marksError) Is(target error) bool { return target == e.notInstalled }
