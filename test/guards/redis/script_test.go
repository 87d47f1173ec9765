package redis_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/redistest"
)

// TestCommandsManageTheGuard runs highwater fence, the built program, against a server.
func TestCommandsManageTheGuard(t *testing.T) {
	server := redistest.Start(t, redistest.Durable...)
	stopped := redistest.Start(t)
	stopped.Kill(t)
	bin := filepath.Dir(testbin.Current(t))
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
			env.Setenv("DB", "redis://"+server.Addr())
			env.Setenv("STOPPED", "redis://"+stopped.Addr())
			return nil
		},
	})
}
