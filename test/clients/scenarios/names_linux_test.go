package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

const clusterName = "highwater.example"

// name is clusterName in a hosts file of the test's, which programs see through a mount namespace.
type name struct {
	t   *testing.T
	etc string
}

func newName(t *testing.T, addresses ...string) name {
	testkit.Requires(t, "unshare")
	n := name{t, t.TempDir()}
	must(t, os.WriteFile(filepath.Join(n.etc, "host.conf"), []byte("multi on\n"), 0o600))
	must(t, os.WriteFile(filepath.Join(n.etc, "nsswitch.conf"), []byte("hosts: files\n"), 0o600))
	n.resolveTo(addresses...)
	return n
}

func (n name) resolveTo(addresses ...string) {
	var hosts []byte
	for _, address := range addresses {
		hosts = fmt.Appendln(hosts, address, clusterName)
	}
	must(n.t, os.WriteFile(filepath.Join(n.etc, "hosts"), hosts, 0o600))
}

// knownTo returns a language whose worker can resolve the name and no other, and uses no proxy of the machine's.
func (n name) knownTo(l language) language {
	l = l.after(`for file in "$ETC"/*; do mount --bind "$file" "/etc/${file##*/}"; done`)
	l.command = slices.Concat(
		[]string{"env", "ETC=" + n.etc, "NO_PROXY=*", "unshare", "--map-root-user", "--mount"}, l.command)
	return l
}

func (n name) startAll(j job, env ...string) (all workers) {
	for _, l := range languages(n.t) {
		all = append(all, n.knownTo(l).start(n.t, j, env...))
	}
	return all
}

// enqueue starts workers that wait for one resource without a limit, in order.
func (n name) enqueue(c *cluster, resource string, env ...string) (all workers) {
	c.take(resource, time.Hour)
	for _, l := range languages(n.t) {
		all = append(all, n.knownTo(l).start(n.t, job{Resources: []string{resource}, WaitMS: -1}, env...))
		c.awaitWaiters(resource, len(all))
	}
	return all
}

// highwater runs a command that must succeed.
func (n name) highwater(env []string, args ...string) string {
	n.t.Helper()
	return run(n.t, env, n.knownTo(language{command: append([]string{"highwater"}, args...)}).command...)
}

// addressesOfNodes are those of clusterName in these scenarios.
var addressesOfNodes = []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}

func TestLeaseAndWaitSurviveAFrozenAddressOfAName(t *testing.T) {
	takesSeconds(t)
	name, port := newName(t, addressesOfNodes...), fmt.Sprint(testkit.FreePort(t))
	c := launch(t, testbin.Current(t), 3, "--http-advertise", clusterName+":"+port)
	c.AwaitReady(0, 1, 2)
	follower := (c.AwaitLeader() + 1) % 3
	var relays []*relay
	for i, address := range addressesOfNodes {
		relays = append(relays, startRelayAt(t, address+":"+port, c.Addr((follower+i)%3)))
	}
	env := endpoints("http://" + clusterName + ":" + port)
	waiters := name.enqueue(c, "queue", env)
	holders := name.startAll(renewing, env).expect("held")
	if relays[0].connections() == 0 {
		t.Fatal("no worker uses the first address, want the node that they use to freeze")
	}

	must(t, c.Pause(follower))
	c.outlast(ttl)
	c.finish(holders)
	c.handOver("queue", waiters)
	name.highwater([]string{env}, "acquire", "command")
	name.highwater([]string{env}, "node", "list")
}
