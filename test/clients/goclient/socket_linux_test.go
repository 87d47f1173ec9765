package goclient

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// A proxy's rules, limits and logs would not see the writes in a tunnel.
func TestOnlyADirectConnectionBecomesASocket(t *testing.T) {
	testkit.SkipIfShort(t, "requires haproxy and nginx")
	t.Parallel()
	nodes := clustertest.Start(t, clustertest.Config{Nodes: 1, TokenFloor: "1"})
	node := balancer{Nodes: []string{nodes.Addr(0)}, Balance: "roundrobin"}
	inMode := func(mode string) balancer { b := node; b.Mode = mode; return b }
	direct := nodes.Endpoints()[0]
	for _, c := range []struct{ endpoint, handshakes string }{
		{haproxy(t, inMode("http")), `result="bad-request",route="/v1/socket"} 1`},
		{haproxy(t, inMode("tcp")), `result="bad-request",route="/v1/socket"} 2`},
		{node.start(t, "nginx-upgrades.conf", "nginx", "-p", ".", "-e", "stderr", "-c"), `result="bad-request",route="/v1/socket"} 3`},
		{direct, `result="ok",route="/v1/socket"} 1`},
	} {
		busy := newClient(t, client.Config{Endpoints: []string{c.endpoint}, OneAttempt: true, AttemptTimeout: testkit.Patience})
		testkit.Until(t, "the metric "+c.handshakes, func() bool {
			for range 10 {
				_, err := busy.Next(t.Context(), lease.NextRequest{Name: "n"})
				check(t, err)
			}
			resp, err := http.Get(direct + "/metrics")
			check(t, err)
			defer resp.Body.Close()
			metrics, err := io.ReadAll(resp.Body)
			check(t, err)
			if c.endpoint != direct && strings.Contains(string(metrics), `result="ok",route="/v1/socket"`) {
				t.Fatalf("the node accepted a socket through %s", c.endpoint)
			}
			return strings.Contains(string(metrics), c.handshakes)
		})
		check(t, busy.Close())
	}
}
