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
	// Block forks while the script is written. A forked child would inherit the open file, and executing a file that is
	// open for writing fails (ETXTBSY).
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	testkit.Must(c.t, os.WriteFile(path, []byte(script), 0o755))
	c.Use(i, path)
}
