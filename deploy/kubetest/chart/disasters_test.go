//go:build kubernetes

package chart

import (
	"path"
	"testing"
)

func TestDisastersRepeatNoToken(t *testing.T) {
	c := install(t, options{})
	c.witness(t) // compares tokens across all subtests
	step(t, "LostQuorum", func(t *testing.T) {
		script := manual(t, "Recover from a lost quorum", 1)[0]
		c.withoutRestart(t, threePods, func() { c.refused(t, script, "has a quorum") })
		c.survive(t, func() {
			c.loseVolumes(t, "highwater-0", "highwater-1")
			c.Repair("highwater-0")
			c.Repair("highwater-1")
			c.awaitDown(t, "highwater-2")
		}, func() { c.sh(t, script) })
	})
	step(t, "AllVolumesLost", func(t *testing.T) {
		c.survive(t, func() {
			backUp(t, c)
			c.loseVolumes(t, threePods...)
		}, func() { c.sh(t, manual(t, "Rebuild from a backup", 2)[0]) })
	})
	step(t, "EmptyClusterFormed", func(t *testing.T) {
		blocks := manual(t, "Rebuild from a backup", 2)
		c.survive(t, func() {
			backUp(t, c)
			c.loseVolumes(t, threePods...)
		}, func() {
			for _, pod := range threePods {
				c.Repair(pod)
			}
			c.awaitVoters(t, 3)
			c.refused(t, blocks[0], "has a quorum")
			c.sh(t, blocks[1])
		})
	})
	step(t, "HelmStillOwnsTheRelease", func(t *testing.T) {
		c.underLoad(t, func() {
			c.sh(t, manual(t, "Scale", 2)[0])
			c.awaitVoters(t, 5)
		})
	})
}

// survive causes a disaster under load, and recovers from it. Afterwards, the old holder must know that its lease has
// ended, and a sequence with an explicit start must be frozen and not forgotten.
func (c *cluster) survive(t *testing.T, disaster, recovery func()) {
	checkChaos := c.chaos(t) // it would report a recovery as a violation
	w, holder := c.witness(t), c.hold(t)
	sequence := "/v1/sequences/" + path.Base(t.Name())
	must(t, c.call("PUT", sequence, `{"start":1000}`, nil))
	must(t, c.call("POST", sequence, "{}", nil))
	w.awaitProgress(t)

	disaster()
	checkChaos()
	recovery()
	c.awaitVoters(t, 3)

	w.awaitProgress(t)
	holder.lost(t)
	wantStatus(t, c.call("POST", sequence, "{}", nil), "409", "frozen")
	must(t, c.call("PUT", sequence, `{"start":2000}`, nil))
	var next struct{ First int }
	must(t, c.call("POST", sequence, "{}", &next))
	if next.First != 2000 {
		t.Fatalf("the restarted sequence issued %d", next.First)
	}
}
