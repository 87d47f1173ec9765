//go:build unix

package clustertest

import (
	"os"
	"path/filepath"
	"syscall"

	"github.com/highwater/highwater/internal/shell"
	"github.com/highwater/highwater/internal/testkit"
)

// UseFlags makes one node run binary with additional flags from its next start. They override the cluster's flags.
func (c *Cluster) UseFlags(i int, binary string, flags ...string) {
	c.t.Helper()
	script, path := "#!/bin/sh\nexec "+shell.Quote(binary)+` "$@"`, filepath.Join(c.t.TempDir(), "highwater")
	for _, flag := range flags {
		script += " " + shell.Quote(flag)
	}
	// A concurrent fork would hold the file open for writing, and executing it would then fail.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	testkit.Must(c.t, os.WriteFile(path, []byte(script), 0o755))
	c.Use(i, path)
}
