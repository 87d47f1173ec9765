//go:build slow

package compat

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestLastReleaseWithoutStoredPausesRefusesOneUntilItIsCleared(t *testing.T) {
	t.Parallel()
	old, current := testbin.ReleasedAt(t, "c39e614"), testbin.Current(t)
	s := serve(t, old)
	token := s.cli(old, "acquire", "a")
	must(t, s.Kill(0))
	testkit.Run(t, exec.Command(current, "recover", "--yes", "--node-id=n1", "--data-dir", s.DataDir(0)))
	must(t, s.Start(0))
	testkit.Until(t, "the release to refuse the directory", func() bool {
		return !s.Process(0).Running() && strings.Contains(s.Log(0), "paused_keep_this_data_and_use_a_newer_highwater")
	})

	s.Use(0, current)
	must(t, s.Start(0))
	s.cli(current, "finish-recovery", "--resume", "--yes")
	must(t, s.Kill(0))
	s.Use(0, old)
	must(t, s.Start(0))
	s.AwaitReady(0)
	wantAbove(t, s.cli(old, "acquire", "a"), token)
}
