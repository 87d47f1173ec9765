package apply

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/version"
)

// runs gives machines a version, both installed and for any process.
func (w world) runs(ids, release string) {
	w.each(ids, func(m *machine) { m.installedVersion, m.runningVersion, m.check.version = release, release, release })
}

// offerVersion is --package.
func (w world) offerVersion(release string) {
	w.offer(testLevel)
	for _, m := range w.machines {
		m.check.version = release
	}
}

func TestNoNodeStartsBesideOneThatIsTooOld(t *testing.T) {
	const old, current = "v0.14.0", version.Number
	for name, c := range map[string]struct {
		change        func(world)
		refusal, plan string
	}{
		"a rolling upgrade": {
			change:  func(w world) { w.offerVersion(current) },
			refusal: "and n1 runs v0.14.0, n3 runs v0.14.0: " + version.UpgradeAdvice,
		},
		"a rolling upgrade to the oldest release": {
			change:  func(w world) { w.offerVersion(version.Oldest) },
			refusal: version.UpgradeAdvice,
		},
		"a stopped cluster": {
			change: func(w world) { w.stop(all); w.Start = strings.Fields(all); w.offerVersion(current) },
			plan:   "start n1, start n2, start n3",
		},
		"a node that was left running": {
			change:  func(w world) { w.stop("n2 n3"); w.Start = []string{"n2", "n3"}; w.offerVersion(current) },
			refusal: "and n1 runs v0.14.0: ",
		},
		"a new node": {
			change:  func(w world) { w.addBlank("n4"); w.MaxRestarts = new(0); w.offerVersion(current) },
			refusal: "n4 would run " + current,
		},
		"a member that ssh does not reach": {
			change: func(w world) {
				w.runs(all, version.Oldest)
				w.offerVersion(current)
				*w.node("n3") = machine{id: "n3", failure: "no route"}
				w.cluster.Current.Nodes[2].Version = old
			},
			refusal: "and n3 runs v0.14.0: ",
		},
		"the last old node": {
			change: func(w world) { w.runs("n1 n2", current); w.silence("n3"); w.offerVersion(current) },
			plan:   "restart n3, restart n2, restart n1",
		},
		"the start of the last old node without a package": {
			change: func(w world) { w.runs("n1 n2", current); w.stop("n3"); w.Start = []string{"n3"} },
		},
		"no package": {change: func(world) {}, refusal: "n1: it has v0.14.0, which is older than v0.18.0: add --package"},
		"a package that is too old": {
			change:  func(w world) { w.runs(all, current); w.offerVersion(old) },
			refusal: "--package: must have v0.18.0 or later, not v0.14.0",
		},
		"a package that cannot be read": {
			change:  func(w world) { w.offerVersion(old); w.node("n1").check.failure = "--package: truncated" },
			refusal: "n1: --package: truncated",
		},
	} {
		w := newWorld()
		w.runs(all, old)
		c.change(w)
		p := w.decide()
		if got := strings.Join(p.refusals, "\n"); !strings.Contains(got, c.refusal) || (got == "") != (c.refusal == "") || summary(p) != c.plan {
			t.Errorf("%s: decide refused with %q and planned %q, want %q and %q", name, got, summary(p), c.refusal, c.plan)
		}
	}
}

func TestClusterThatIsTooOldStillLosesARevokedKey(t *testing.T) {
	story(t, func(s *sim) {
		s.release = tooOldRelease
		s.startByHand(3)
		s.revoke()
		s.newRun(Request{}).want("only API keys are revoked")
		for _, m := range s.machines {
			if strings.Contains(string(m.files[authFile]), s.revoked[0]) {
				t.Errorf("%s still has the revoked API key %s", m.id, s.revoked[0])
			}
		}
	})
}
