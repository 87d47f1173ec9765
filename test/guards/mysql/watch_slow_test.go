//go:build slow

package mysql_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestCommandsOfAReleaseAcceptTheCheckForLostTriggers(t *testing.T) {
	for _, commit := range testbin.Supported {
		t.Run(commit, func(t *testing.T) {
			d, program := guarded(t), testbin.ReleasedAt(t, commit)
			released := func(args ...string) { t.Helper(); guardtest.Fence(t, program, nil, append(args, d.target())...) }
			app := d.as(d.app)
			released("verify", "--static")
			released("uninstall", "--table", "invoices")
			app.ok(d.claim(41, "A"))
			released("install", "--table", "invoices", "--resource", d.options("invoices", "id").Resource)
			if r := d.verify(); r.Level == fence.LevelNone {
				t.Errorf("got %v, want an intact guard", r.Findings)
			}
		})
	}
}
