//go:build slow

package manual

import (
	"strings"
	"testing"
)

func TestCopyTriesEveryNodeAndNamesThoseThatFailed(t *testing.T) {
	t.Parallel()
	sh := newMachines(t)
	// There is no machine n4, and one file of n1 cannot be read.
	sh.must(`mkdir -p cluster/n{1,2,4}; touch cluster/n{1,2,4}/keys; chgrp -R 65530 cluster; chmod 660 cluster/*/keys
		ln -s missing cluster/n1/n1.key`)
	for _, heading := range []string{"Update and copy", "Copy with sudo"} {
		sh.defineCopy(heading)
		const want = "not copied to: n4 n1\nstatus 1\nhighwater root"
		got := sh.run(`copy_files cluster n4 n1 n2; echo status $?; ssh n2 "stat -c '%U %G' /etc/highwater/keys"; rm n2/etc/keys`)
		if !strings.HasSuffix(got, want) {
			t.Errorf("%s: copy_files and the installed file gave\n%s\nwant it to end with\n%s", heading, got, want)
		}
	}
}
