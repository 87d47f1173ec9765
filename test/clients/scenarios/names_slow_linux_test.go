//go:build slow

package scenarios

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// The first address accepts connections, and never completes a handshake. The certificate has the name but no address.
func TestNameFailsOverWithTLS(t *testing.T) {
	takesSeconds(t)
	dir, port := t.TempDir(), fmt.Sprint(testkit.FreePort(t))
	run(t, nil, testbin.Current(t), "cert", "init", "--dir", dir)
	run(t, nil, testbin.Current(t), "cert", "node", "--dir", dir, "--id", "n1", "--host", clusterName)
	run(t, nil, testbin.Current(t), "cert", "client", "--dir", dir, "--name", "app")
	c := launch(t, testbin.Current(t), 1,
		"--http-advertise", clusterName+":"+port, "--tls-cert", dir+"/n1.crt", "--tls-key", dir+"/n1.key")
	startRelayAt(t, addressesOfNodes[0]+":"+port, c.Addr(0)).silent.Store(true)
	startRelayAt(t, addressesOfNodes[1]+":"+port, c.Addr(0))
	name := newName(t, addressesOfNodes[:2]...)
	env := []string{
		endpoints("https://" + clusterName + ":" + port), "HIGHWATER_TLS_CA=" + dir + "/ca.crt",
		"HIGHWATER_TLS_CERT=" + dir + "/app.crt", "HIGHWATER_TLS_KEY=" + dir + "/app.key",
	}
	holders := name.startAll(job{}, env...)
	for _, l := range languages(t) {
		// Without TLS files, the client begins with fetch.
		if l.name == "typescript" {
			l.name += "-fetch"
			holders = append(holders, name.knownTo(l).start(t, job{}, env[0], "NODE_EXTRA_CA_CERTS="+dir+"/ca.crt"))
		}
	}
	for _, w := range holders.expect("held") {
		w.finish()
	}
	name.highwater(env, "acquire", "command")
}

// nameOf gives clusterName an address for each node, and returns the setting with that name as the only endpoint.
func nameOf(t *testing.T, port string, nodes ...string) (name, []string) {
	for i, node := range nodes {
		startRelayAt(t, addressesOfNodes[i]+":"+port, node)
	}
	return newName(t, addressesOfNodes...), []string{endpoints("http://" + clusterName + ":" + port)}
}

func TestCommandsReachEveryNodeOfAName(t *testing.T) {
	takesSeconds(t)
	port := fmt.Sprint(testkit.FreePort(t))
	c := launch(t, testbin.Current(t), 3, "--paused", "--http-advertise", clusterName+":"+port)
	c.AwaitReady(0, 1, 2)
	follower := (c.AwaitLeader() + 1) % 3
	name, env := nameOf(t, port, c.Addr(follower), c.Addr((follower+1)%3), c.Addr((follower+2)%3))
	if got := name.highwater(env, "resume", "--yes"); strings.Count(got, "resumed n") != 3 {
		t.Fatalf("resume printed %q, want three resumed nodes", got)
	}
	name.highwater(env, "health", "--cluster", "--wait=1m")

	must(t, c.Pause(follower))
	if got := name.highwater(env, "status"); strings.Count(got, "failure tolerance") != 2 || !strings.Contains(got, "(127.0.0.2): ") {
		t.Errorf("status printed %q, want two views and the frozen address", got)
	}
	name.highwater(env, "resume") // an address that does not respond is only a warning
	got, _ := command(t, env, name.knownTo(language{command: []string{"highwater", "health", "--cluster"}}).command...).Output()
	if !strings.HasPrefix(string(got), "degraded") {
		t.Errorf("health --cluster printed %q, want degraded", got)
	}
}

func TestRecoveryRefusesANameOfTwoClusters(t *testing.T) {
	t.Parallel()
	port := fmt.Sprint(testkit.FreePort(t))
	var nodes []string
	for range 2 {
		c := launch(t, testbin.Current(t), 1, "--paused", "--http-advertise", clusterName+":"+port)
		c.AwaitReady(0)
		nodes = append(nodes, c.Addr(0))
	}
	name, env := nameOf(t, port, nodes...)
	for _, step := range []string{"finish-recovery", "resume"} {
		args := name.knownTo(language{command: []string{"highwater", step, "--yes"}}).command
		got, err := command(t, env, args...).CombinedOutput()
		if err == nil || !strings.Contains(string(got), "must belong to one cluster") {
			t.Errorf("%s printed %q and returned %v, want a refusal of the two clusters", step, got, err)
		}
	}
}

// As localhost often does, the name has an IPv6 address on which the node does not listen.
func TestNameWithAnAddressThatRefusesWorks(t *testing.T) {
	t.Parallel()
	name := newName(t, "::1", "127.0.0.1")
	c := launch(t, testbin.Current(t), 1, "--http-advertise", clusterName+":8400")
	c.AwaitReady(0)
	env := endpoints(strings.Replace(c.Endpoint(0), "127.0.0.1", clusterName, 1))
	c.finish(name.startAll(job{}, env).expect("held"))
	name.highwater([]string{env}, "health")
}

// Nothing listens at the name's addresses, so a client that bypassed the proxy would fail. TypeScript does not look
// the name up, and so cannot warn.
func TestNameBehindAProxyWorksAndCausesOneWarningInGo(t *testing.T) {
	t.Parallel()
	name := newName(t, addressesOfNodes...)
	c := launch(t, testbin.Current(t), 1, "--http-advertise", clusterName+":8400")
	c.AwaitReady(0)
	tunnel := startRelay(t, c.Addr(0))
	proxy := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect { // which fetch can use even for plain HTTP
			c.proxy().ServeHTTP(w, r)
		} else if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\n")
			tunnel.serve(conn, c.Addr(0))
		}
	}))
	env := endpoints(strings.Replace(c.Endpoint(0), "127.0.0.1", clusterName, 1))
	for _, l := range languages(t) {
		if l.name != "go" && l.name != "typescript" {
			continue // it uses no proxy
		}
		l = l.after("unset NO_PROXY no_proxy; export http_proxy=$HTTP_PROXY; exec 2>&1")
		w := name.knownTo(l).start(t, job{}, env, "HTTP_PROXY="+proxy, "NODE_USE_ENV_PROXY=1")
		const warning = clusterName + " has several addresses"
		want := 0
		if l.name == "go" {
			want = 1
		}
		var output string
		for w.lines.Scan() {
			output += w.lines.Text() + "\n"
			if strings.Count(output, warning) >= want {
				w.stdin.Close()
			}
		}
		if strings.Count(output, warning) != want || !strings.HasSuffix(output, "done\n") {
			t.Errorf("%s printed:\n%swant %d warnings, and then done", l.name, output, want)
		}
	}
}
