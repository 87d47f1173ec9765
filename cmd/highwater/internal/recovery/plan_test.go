package recovery

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

func TestRecoveryFloorFollowsTheClocksOnlyForLargeTokens(t *testing.T) {
	const auto, earlier = 471_000_000_000_000, 470_000_000_000_000
	for _, c := range []struct {
		name       string
		facts      lease.Recovery
		mark, want lease.Token
		doubt      string
	}{
		{"small", lease.Recovery{LastToken: 5, AutoFloor: auto}, 9, 100_009, "was above 100009"},
		{"large", lease.Recovery{LastToken: earlier, AutoFloor: auto}, 9, auto, ""},
		{"enlarged after the snapshot", lease.Recovery{LastToken: 5, AutoFloor: auto}, earlier, auto, ""},
		{"ahead of the clocks", lease.Recovery{LastToken: earlier, AutoFloor: auto}, auto + 1, auto + 100_001, ""},
		{"no clocks", lease.Recovery{LastToken: earlier, ClockDoubt: "skew"}, 9, earlier + 100_000, "correct: skew"},
		{"repeated", lease.Recovery{LastToken: earlier, AutoFloor: auto, Finished: true}, 9, earlier, ""},
	} {
		c.facts.MaxFloor = lease.MaxToken
		plan, err := Facts{Recovery: c.facts, Guards: []GuardMark{{"file:g", c.mark}}}.Plan(nil)
		if err != nil || plan.Floor != c.want || !strings.Contains(strings.Join(plan.CannotKnow, " "), c.doubt) {
			t.Errorf("%s: plan = %+v, %v; want the floor %d, and the doubt %q", c.name, plan, err, c.want, c.doubt)
		}
	}
}
