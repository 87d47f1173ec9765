package launcher

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestBlockedLogLosesNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	pipe, err := newLogPipe(path)
	testkit.Must(t, err)
	unblock := pipe.block()
	p, err := startProcess("echo", pipe.in, "a line")
	testkit.Must(t, err)
	if text, err := os.ReadFile(path); err != nil || len(text) > 0 {
		t.Errorf("while it is blocked, the log has %.20q, %v", text, err)
	}
	unblock()
	<-p.Done()
	testkit.Must(t, pipe.close())
	if text, err := os.ReadFile(path); err != nil || string(text) != "a line\n" {
		t.Errorf("the log has %.20q, %v", text, err)
	}
}
