package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

var cooperative = postgres.InstallOptions{Cooperative: true, Writers: []string{"app"}}

func TestCooperativeInstallUpgradesAReleasedGuard(t *testing.T) {
	t.Parallel()
	guardtest.EachDistinctRelease(t, "postgres", func(t *testing.T, commit string) {
		d := guardedBy(t, commit)
		app := d.app()
		app.ok(enter(42))
		d.install(t, postgres.InstallOptions{Cooperative: true})
		d.wantSound(fence.LevelEnforced)
		app.fails(enter(41), "TF001")
		app.fails(set(1), "TF002")
		app.ok(enter(42) + set(1))
	})
}
