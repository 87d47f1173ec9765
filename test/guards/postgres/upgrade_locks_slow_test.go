//go:build slow

package postgres_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

func TestUpgradeDoesNotDeadlockWithFirstClaims(t *testing.T) {
	t.Parallel()
	for _, commit := range []string{"27f73b5", "c39e614", "be07ee1", "05ffddf"} {
		for name, c := range map[string]struct {
			transactions []string
			script       bool
		}{
			"command, write first": {[]string{writeFirst}, false},
			"command, claim first": {[]string{claimFirst}, false},
			"command, both":        {[]string{writeFirst, claimFirst}, false},
			"script, write first":  {[]string{writeFirst}, true},
			"script, claim first":  {[]string{claimFirst}, true},
		} {
			t.Run(fmt.Sprint(commit, " ", name), func(t *testing.T) {
				d := guardedBy(t, commit)
				d.whileWriting(c.transactions, func() {
					if c.script {
						d.exec("begin; " + migration(t, guards[0]) + "commit")
					} else {
						d.install(t, guards[0])
					}
				})
				d.want("select version::text from fence.settings", "10")
				d.wantSound(fence.LevelEnforced)
			})
		}
	}
}

func TestFailedInstallSaysThatItsUpgradeRemains(t *testing.T) {
	t.Parallel()
	d, wrong := guardedBy(t, "be07ee1"), guards[0]
	wrong.Resource = "no_such_column"
	if _, err := postgres.Install(t.Context(), d.admin, wrong); err == nil {
		t.Fatal("Install accepted a column that does not exist")
	}
	d.want("select version::text from fence.settings", "6")

	claiming, installer := d.stall(claimNew), d.as("postgres")
	upgrade := &running{installer, "Install", make(chan error, 1)}
	go func() {
		_, err := postgres.Install(t.Context(), installer.conn, wrong)
		upgrade.err <- err
	}()
	upgrade.blocked()
	claiming.ok("commit")
	wantText(t, fmt.Sprint(upgrade.ends()), "shared objects were upgraded, but invoices is unchanged")
	d.wantSound(fence.LevelEnforced)
	d.app().ok(enter(42) + set(42))
	d.app().fails(set(43), "TF002")
}
