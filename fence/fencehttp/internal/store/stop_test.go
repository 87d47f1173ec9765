package store

import (
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
)

// That release records a stop, but no start.
func TestStopOfV0130ShowsChangedRulesOnlyWithARequestInFlight(t *testing.T) {
	for _, c := range []struct {
		inFlight int64
		rules    string
		want     bool
	}{{0, "new", false}, {42, "old", false}, {42, "new", true}} {
		s, err := Open(t.TempDir())
		testkit.Must(t, err)
		defer s.Close()
		testkit.Must(t, s.Put("a", fence.Mark{Number: 42}, c.inFlight))
		testkit.Must(t, s.RecordStop("old"))
		if got := s.Start(c.rules, time.Now().Add(time.Minute)); got.OtherRules != c.want || time.Since(got.Stopped) > time.Hour {
			t.Errorf("Start(%q) with %d in flight = %+v, want a recent stop and OtherRules %v", c.rules, c.inFlight, got, c.want)
		}
	}
}
