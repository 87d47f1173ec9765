package limit

import (
	"regexp"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestEveryLabelSurvivesForwarding(t *testing.T) {
	for _, l := range All {
		var args []any
		for _, verb := range regexp.MustCompile(`%[ds]`).FindAllString(l.format, -1) {
			args = append(args, map[string]any{"%d": 9, "%s": "sessions"}[verb]) // a name that resembles another limit
		}
		sent := l.Reached(time.Second, args...)
		received := &lease.Error{Code: sent.Code, Detail: sent.Detail}
		Restore(received)
		if sent.Limit != l.Label || received.Limit != l.Label {
			t.Errorf("%q has the label %q, and %q after Restore, want %q", sent.Detail, sent.Limit, received.Limit, l.Label)
		}
	}
}
