//go:build slow

package scenarios

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// machines are six nodes with an address each. n1 to n3 form a cluster, and the others join it.
type machines struct {
	t                 *testing.T
	dir               string
	port, clusterPort int
	nodes             map[string]*testkit.Process
}

func addressOf(node string) string { return "127.0.0.1" + strings.TrimPrefix(node, "n") }

func (m machines) url(host string) string { return fmt.Sprintf("https://%s:%d", host, m.port) }

func (m machines) start(node string) {
	file := func(name string) string { return filepath.Join(m.dir, name) }
	peer := func(node string) string { return fmt.Sprint(addressOf(node), ":", m.clusterPort) }
	run(m.t, nil, testbin.Current(m.t), "cert", "node", "--dir", m.dir, "--id", node,
		"--host", addressOf(node), "--host", clusterName)
	how := []string{"--initial-cluster", "n1=" + peer("n1") + ",n2=" + peer("n2") + ",n3=" + peer("n3")}
	if node > "n3" {
		how = []string{"--join", m.url(addressOf("n1")), "--join-tls-ca", file("ca.crt")}
	}
	m.nodes[node] = testkit.Start(m.t, command(m.t, nil, slices.Concat([]string{
		testbin.Current(m.t), "serve", "--node-id", node, "--data-dir", file(node), "--cluster-addr", peer(node),
		"--http-addr", fmt.Sprint(addressOf(node), ":", m.port), "--http-advertise", fmt.Sprint(clusterName, ":", m.port),
		"--tls-cert", file(node + ".crt"), "--tls-key", file(node + ".key"),
	}, how)...))
}

// follow runs the block of the procedure that contains word. The test stands in for ssh and systemctl.
func (m machines) follow(name name, env []string, word string) {
	const ssh = `ssh() { echo "ssh $*"; read -r; }`
	script := ssh + "\n" + testkit.BlockWith(m.t, "docs/operate/own-tooling.md", "sh", word)
	bash := name.knownTo(language{command: []string{"bash", "-ec", script}})
	shell := startWorker(m.t, "the procedure", env, bash.command...)
	for shell.lines.Scan() {
		m.t.Log(shell.lines.Text())
		words := strings.Fields(shell.lines.Text())
		if !strings.HasPrefix(shell.lines.Text(), "ssh ") {
			continue
		}
		node := words[1]
		if slices.Contains(words, "enable") {
			m.start(node)
		} else {
			m.nodes[node].Cmd.Process.Kill() // unless its removal has already made it exit
			m.nodes[node].Wait(m.t)
			delete(m.nodes, node)
		}
		fmt.Fprintln(shell.stdin)
	}
	must(m.t, shell.Wait())
}

func TestHoldersAndWaitersSurviveTheReplacementOfEveryMachine(t *testing.T) {
	takesSeconds(t)
	const ttl = ttl + 4*time.Second // a transfer of leadership must fit too
	m := machines{t, t.TempDir(), testkit.FreePort(t), testkit.FreePort(t), map[string]*testkit.Process{}}
	run(t, nil, testbin.Current(t), "cert", "init", "--dir", m.dir)
	run(t, nil, testbin.Current(t), "cert", "client", "--dir", m.dir, "--name", "app")
	ca, err := os.ReadFile(m.dir + "/ca.crt")
	must(t, err)
	config := client.Config{TLS: &tls.Config{RootCAs: x509.NewCertPool()}, RetryFor: patience}
	config.TLS.RootCAs.AppendCertsFromPEM(ca)
	var addresses []string
	for _, node := range []string{"n1", "n2", "n3", "n4", "n5", "n6"} {
		addresses, config.Endpoints = append(addresses, addressOf(node)), append(config.Endpoints, m.url(addressOf(node)))
	}
	admin, err := client.New(config)
	must(t, err)
	defer admin.Close()
	c, name := &cluster{t: t, admin: admin}, newName(t, addresses[:3]...)
	env := []string{
		endpoints(m.url(clusterName)), "HIGHWATER_TLS_CA=" + m.dir + "/ca.crt",
		"HIGHWATER_TLS_CERT=" + m.dir + "/app.crt", "HIGHWATER_TLS_KEY=" + m.dir + "/app.key",
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		m.start(node)
	}
	waiters := name.enqueue(c, "queue", env...)
	hold := func(kind string, via func(language) language, urls ...string) (all workers) {
		for _, l := range languages(t) {
			l.name += "-" + kind
			settings := append([]string{endpoints(urls...)}, env[1:]...)
			all = append(all, via(l).start(t, job{TTLMS: ttl.Milliseconds()}, settings...))
		}
		return all.expect("held")
	}
	var firstBackend, connections atomic.Int32
	startBalancer(t, fmt.Sprint("127.0.0.20:", m.port), func() string {
		return fmt.Sprint(addresses[firstBackend.Load()+connections.Add(1)%3], ":", m.port)
	})
	holders := slices.Concat(
		hold("name", name.knownTo, m.url(clusterName)),
		hold("balancer", newName(t, "127.0.0.20").knownTo, m.url(clusterName)))
	withOldList := hold("list", name.knownTo, config.Endpoints[:3]...)

	m.follow(name, env, "for node in n4")
	name.resolveTo(addresses[3:]...)
	firstBackend.Store(3)
	c.finish(withOldList)
	holders = append(holders, hold("list", name.knownTo, config.Endpoints[3:]...)...)
	c.take("record", ttl) // stands for the record's TTL: Go reads the file again after 5 s
	c.take("record", ttl)
	m.follow(name, env, "for node in n1")

	if running := slices.Sorted(maps.Keys(m.nodes)); !slices.Equal(running, []string{"n4", "n5", "n6"}) {
		t.Fatalf("%v run after the procedure, want n4, n5 and n6", running)
	}
	c.outlast(ttl)
	c.finish(holders)
	c.handOver("queue", waiters)
}
