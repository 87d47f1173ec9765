//go:build slow && linux

package apply

import (
	"slices"
	"testing"
)

func TestKeysAndCertificatesChangeWithoutARestart(t *testing.T) {
	c := startCluster(t)
	before := c.starts(three...)
	app, operator := c.newKey("cluster", "app"), c.sh("echo $HIGHWATER_API_KEY")
	c.apply(done)
	c.want("the nodes that accept a new key", c.accepting(app, three...), three...)
	c.revoke("app", "join", "operator")
	c.apply(done)
	c.want("the nodes that accept a revoked key", slices.Concat(c.accepting(app, three...), c.accepting(operator, three...)))

	const served = "openssl s_client -connect 10.0.0.2:8400 | openssl x509"
	old := c.sh(served)
	c.apply(done, "--renew")
	if c.sh(served) == old {
		t.Error("n2 serves its old certificate after --renew, want a new one")
	}

	// In this copy, a new CA would sign before the nodes trust it.
	oldCA := c.sh("cat cluster/certs/ca.crt")
	c.sh(`cp -a cluster hasty; highwater cert init --dir new
		cat new/ca.crt cluster/certs/ca.crt > hasty/certs/ca.crt; cp new/ca.key hasty/certs`)
	c.changesNothing(undone, "--dir", "hasty", "--renew")

	c.apply(done, "--rotate-ca", "trust")
	c.changesNothing(undone, "--rotate-ca", "finish")
	c.Unplug("n3")
	c.changesNothing(undone, "--rotate-ca", "sign")
	c.Plug("n3")
	c.apply(done, "--rotate-ca", "sign")
	c.apply(done, "--rotate-ca", "finish")
	c.want("the nodes that trust the old CA", c.having("ca.crt", oldCA))
	c.want("the restarted nodes", c.restartedSince(before))
	c.wantVoters(three...)
}

func TestSickMachineKeepsNoRevokedKeyAliveOnTheOthers(t *testing.T) {
	c := startCluster(t)
	app := c.newKey("cluster", "app")
	c.apply(done)
	c.Halt("n3")
	c.revoke("app")
	c.set("REMOVE_DEAD_AFTER=30m")
	before := c.starts("n1", "n2")
	c.apply(undone, "--wait", "5s")
	c.want("the nodes that accept the revoked key", c.accepting(app, "n1", "n2"))
	c.want("the restarted nodes", c.restartedSince(before))
	c.Boot("n3")
	c.apply(done)
	c.want("the nodes that accept the revoked key", c.accepting(app, three...))
	c.want("the nodes that run with the setting", c.runningWith("REMOVE_DEAD_AFTER=30m"), three...)

	app = c.newKey("cluster", "app")
	c.apply(done)
	c.RunOn("n3", "mount --bind -o ro /var/lib/highwater /var/lib/highwater; systemctl restart highwater")
	c.revoke("app")
	c.apply(undone, "--wait", "5s")
	c.want("the nodes that accept the revoked key", c.accepting(app, "n1", "n2"))
	c.RunOn("n3", "umount /var/lib/highwater; systemctl restart highwater")
	c.apply(done)
	c.want("the nodes that accept the revoked key", c.accepting(app, three...))
}

func TestOutdatedDirectoryIsRefused(t *testing.T) {
	c := startCluster(t)
	app := c.newKey("cluster", "app")
	c.sh("cp -a cluster unapplied")
	c.apply(done)
	c.sh("cp -a cluster outdated")
	c.revoke("app")
	c.apply(done)
	c.newKey("outdated", "other")
	c.sh("cp -a cluster merged; cp outdated/keys merged")
	for _, dir := range []string{"outdated", "unapplied", "merged"} {
		c.changesNothing(undone, "--dir", dir)
	}
	c.want("the nodes that accept the revoked key", c.accepting(app, three...))

	c.sh("cp -a cluster older")
	c.set("REMOVE_DEAD_AFTER=30m", "n3")
	c.apply(done)
	c.newKey("older", "other")
	c.changesNothing(undone, "--dir", "older")

	// A clone has other modes, and its operator.env names the CA of the original, which is gone.
	c.sh(`git -C cluster init; git -C cluster add .; git -C cluster -c user.name=test -c user.email=test@example.com commit -m all
		git clone cluster clone; mv cluster original`)
	before, third := c.starts(three...), c.newKey("clone", "third")
	c.apply(done, "--dir", "clone", "--renew")
	c.changesNothing(undone, "--dir", "original")
	c.sh("mv clone cluster")
	c.want("the nodes that accept the clone's key", c.accepting(third, three...), three...)
	c.want("the restarted nodes", c.restartedSince(before))
	c.want("the machines with a world-readable secret", c.where(`find /etc/highwater -type f -perm -o=r ! -name '*.crt' | grep .`))
}

func TestEditOnAMachineAndTheWrongMachineAreRefused(t *testing.T) {
	c := startCluster(t)
	c.newKey("cluster", "app")
	c.RunOn("n2", "echo HIGHWATER_REMOVE_DEAD_AFTER=30m >> /etc/highwater/highwater.env")
	c.changesNothing(undone)
	c.apply(done, "--overwrite", "n2")
	c.want("the machines with the edit", c.having("highwater.env", "REMOVE_DEAD_AFTER"))

	c.newKey("cluster", "other")
	c.newMachines("n4")
	for _, host := range []string{"10.0.0.1", "10.0.0.4"} {
		c.sh(`printf 'Host 10.0.0.3\n  HostName ` + host + `\n' | cat - ~/.ssh/config > misled`)
		c.changesNothing(undone, "--ssh", "ssh -F misled")
	}
}
