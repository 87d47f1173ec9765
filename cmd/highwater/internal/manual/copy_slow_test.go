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

func TestRollbackLoopsFailIfTheyMissAMachineAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	var keyLoops []string
	sh := newMachines(t)
	sh.must(`echo all | tee n{1,2,3}/etc/keys; echo admin > keys.admin; mkdir n{1,2,3}/lib/highwater
		ln -s highwater-linux-amd64.deb highwater-old.deb; machine run n1 systemctl stop ssh`)
	for _, b := range readBlocks(t, upgradingPage) {
		for _, command := range b.commands {
			if b.Heading != rollBackLevel || !strings.Contains(command, "for n in") {
				continue
			}
			if got := sh.run(command + "; echo status $?"); !strings.HasSuffix(got, "status 1") {
				t.Errorf("without n1, %s printed\n%s\nwant the status 1", command, got)
			}
			if strings.Contains(command, "keys.all") {
				keyLoops = append(keyLoops, command)
			}
		}
	}
	if len(keyLoops) != 2 {
		t.Fatalf("%q has %d loops that change the auth files, want 2", rollBackLevel, len(keyLoops))
	}
	sh.must("machine run n1 systemctl start ssh")
	for i, want := range []string{"admin admin admin", "all all all"} {
		sh.succeed(keyLoops[i] + " && " + keyLoops[i])
		if got := sh.run("cat n{1,2,3}/etc/keys | xargs"); got != want {
			t.Errorf("after %s, the auth files contain %q, want %q", keyLoops[i], got, want)
		}
	}
}
