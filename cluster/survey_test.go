package cluster

import (
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// timeSurvey returns how long a survey of the voters takes, and how many respond.
func timeSurvey(n *Node) (took time.Duration, responses int) {
	began := time.Now()
	responses = len(n.survey(n.members().Voters()))
	return time.Since(began), responses
}

func TestRestartBesideASilentVoterWaitsForItOnce(t *testing.T) {
	untilFailure(t, 4, func(t *testing.T) {
		c := startCluster(t, 3, shippedDefaults)
		c.transfer("n1")
		held := c.mustAcquire(c.leader(), "r", time.Minute)
		c.process("n3").powerOff()
		time.Sleep(5 * time.Second)
		c.terminate("n2")
		time.Sleep(time.Second)
		c.start("n2")
		began := time.Now()
		_, err := c.node("n1").Renew(c.context(), lease.RenewRequest{Resource: "r", Token: held.Token})
		took, limit := time.Since(began), 2*c.node("n1").pollTimeout()
		if err != nil || took >= limit {
			t.Errorf("Renew returned %v after %v, want success within %v", err, took, limit)
		}
	})
}

func TestSurveyIgnoresMembersOutsideItsList(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, shippedDefaults)
		c.process("n3").powerOff()
		n, began := c.node("n1"), time.Now()
		if got := n.survey(n.members().Without("n3")); len(got) != 1 || time.Since(began) > DefaultRaftTimeout {
			t.Errorf("survey had %d responses after %v, want 1 at once", len(got), time.Since(began))
		}
	})
}

func TestSurveyWaitsForASilentVoterAgainOnceTheMajorityIsNew(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, shippedDefaults)
		c.transfer("n1")
		n := c.node("n1")
		wantSurvey := func(when string, waits bool) {
			t.Helper()
			if took, responses := timeSurvey(n); responses != 1 || waits != (took >= n.pollTimeout()) ||
				!waits && took > DefaultRaftTimeout {
				t.Errorf("%s, survey had %d responses after %v; want 1, and a whole wait: %v", when, responses, took, waits)
			}
		}
		c.process("n3").powerOff()
		wantSurvey("just after n3 fell silent", true)
		time.Sleep(5 * time.Second)
		wantSurvey("long after n3 fell silent", false)
		c.process("n2").crash()
		<-c.process("n2").gone
		c.start("n2")
		wantSurvey("after a restart of n2", true)
	})
}
