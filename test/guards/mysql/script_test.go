package mysql_test

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/mytest"
)

// TestCommandsManageTheGuard runs highwater fence, the built program, against a server.
func TestCommandsManageTheGuard(t *testing.T) {
	t.Parallel()
	server := mytest.Start(t)
	socket := server.Socket(t)
	bin := filepath.Dir(testbin.Current(t))
	d := unguardedOn(t, server)
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			at := func(account string) string {
				return "mysql://" + account + "@/" + d.name + "?socket=" + url.QueryEscape(socket)
			}
			env.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
			env.Setenv("DB", at("root"))
			env.Setenv("SERVER", strings.Replace(at("root"), "/"+d.name+"?", "/?", 1))
			env.Setenv("APP", at(d.app))
			env.Setenv("ACCOUNT", d.app)
			env.Setenv("NAME", d.name)
			env.Setenv("SOCKET", url.QueryEscape(socket))
			env.Setenv("CLIENT", server.Client()+" --no-defaults --socket="+socket+" --user="+d.app+" "+d.name)
			return os.WriteFile(filepath.Join(env.WorkDir, "root"), []byte("#!/bin/sh\nexec "+server.Client()+" --no-defaults --socket="+socket+" --user=root "+d.name+" \"$@\"\n"), 0o700)
		},
	})
}
