//go:build kubernetes

package chart

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestUpgradeFromThePreviousRelease(t *testing.T) {
	c := newCluster(t, options{released: true})
	old := released(t)
	c.sh(t, fmt.Sprintf("cd %q; PATH=%q:$PATH\n", old.source, filepath.Dir(old.binary))+edit(t, manual(t, "Install", 1)[0], "v0.7.0", releaseVersion))
	c.connect(t)
	c.awaitVoters(t, 3)
	c.wantVersion(t, releaseVersion)

	c.underLoad(t, func() {
		c.sh(t, manual(t, "Upgrade", 1)[0])
		c.awaitVoters(t, 3)
		c.wantVersion(t, "v0.7.0")
	})

	c.underLoad(t, func() {
		c.sh(t, edit(t, manual(t, "Roll back", 1)[0], "REVISION", "1"))
		c.awaitVoters(t, 3)
		c.wantVersion(t, releaseVersion)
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
