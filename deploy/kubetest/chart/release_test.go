//go:build kubernetes

package chart

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestUpgradeFromThePreviousRelease(t *testing.T) {
	c := newCluster(t, options{released: true})
	old, _ := released()
	c.sh(t, fmt.Sprintf("cd %q; PATH=%q:$PATH\n", old.source, old.bin)+edit(t, manual(t, "Install", 1)[0], "v0.7.0", releaseVersion))
	c.connect(t)
	c.awaitVoters(t, 3)
	c.wantVersion(t, releaseVersion)

	c.underLoad(t, func() {
		c.sh(t, manual(t, "Upgrade", 1)[0])
		c.awaitVoters(t, 3)
		c.wantVersion(t, "v0.7.0")
	})

	// The hook that the old chart stored with its revision still refuses.
	step(t, "StuckRollbackIsCleared", func(t *testing.T) {
		c.underLoad(t, func() {
			c.Break("highwater-0")
			c.awaitDown(t, "highwater-0")
			c.refused(t, "helm rollback highwater 1", "highwater-pre-rollback")
			c.refused(t, changeNoPod, "another operation")
			c.sh(t, "helm rollback highwater 2 --no-hooks")
			c.sh(t, changeNoPod)
			c.Repair("highwater-0")
			c.awaitVoters(t, 3)
		})
	})
}

func (c *cluster) wantVersion(t *testing.T, version string) {
	t.Helper()
	testkit.Within(t, patience, "the upgrade", func() error {
		members, err := c.members()
		for _, m := range members {
			if m.Version != version {
				return fmt.Errorf("%s runs %s, want %s", m.ID, m.Version, version)
			}
		}
		return err
	})
}
