package sqlite_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestStatusNamesTheStalledWriter(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t, "waits for the grace period")
	for _, mode := range modes {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			d := guarded(t, mode)
			stalled, err := d.db.Begin()
			testkit.Must(t, err)
			defer stalled.Rollback()
			out, _ := exec.Command(testbin.Current(t), "fence", "status", "sqlite:"+d.file).CombinedOutput()
			if want := fmt.Sprintln("kill -KILL", os.Getpid()); !strings.Contains(string(out), want) {
				t.Errorf("want %q in:\n%s", want, out)
			}
		})
	}
}
