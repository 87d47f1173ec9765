package survey

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
)

var plain = Endpoints{Config: func() (client.Config, error) { return client.Config{APIKey: "secret"}, nil }}

func TestClusterHealthJudgesAView(t *testing.T) {
	const maxAge = time.Second
	for name, c := range map[string]struct {
		change  func(v *wire.Cluster)
		state   string
		cause   string
		current bool
	}{
		"a warning": {func(v *wire.Cluster) { v.Nodes[0].OwnReason = "its disk is slow" }, Healthy, "", true},
		"an unhealthy nonvoter": {func(v *wire.Cluster) {
			v.Nodes = append(v.Nodes, wire.Node{ID: "n4", Role: wire.RoleNonvoter})
		}, Healthy, "", true},
		"a successor without a vote": {func(v *wire.Cluster) { v.Nodes[2].Role = wire.RoleNonvoter },
			Degraded, "n3: is not a voter yet", true},
		"two members": {func(v *wire.Cluster) { v.Nodes = v.Nodes[:2] }, Degraded, "tolerates no failure", true},
		"one member":  {func(v *wire.Cluster) { v.Nodes = v.Nodes[:1] }, Healthy, "", true},
		"an old poll": {func(v *wire.Cluster) { v.Nodes[1].LastContactMS = new(maxAge.Milliseconds() + 1) },
			Degraded, "n2: has not responded", false},
		"a broken link": {func(v *wire.Cluster) { v.BrokenLinks = []wire.Link{{From: "n2", To: "n3"}} },
			Degraded, "n2 cannot reach n3", true},
		"one paused": {func(v *wire.Cluster) { v.Nodes[0].Paused = true }, Degraded, "n1: grants are paused", true},
		"one paused, one down": {func(v *wire.Cluster) { v.Nodes[0].Paused, v.Nodes[1].Healthy = true, false },
			Unavailable, "n1: grants are paused", true},
	} {
		view := wire.Cluster{Leader: "n1"}
		for i := range 3 {
			view.Nodes = append(view.Nodes, wire.Node{ID: fmt.Sprint("n", i+1), Role: wire.RoleFollower, Healthy: true, LastContactMS: new(int64(5))})
		}
		c.change(&view)
		got, current := Judge(view, maxAge)
		if got.State != c.state || current != c.current || !strings.Contains(strings.Join(got.Causes, "\n"), c.cause) {
			t.Errorf("%s: got %v and current %t, want %s, %q and %t", name, got, current, c.state, c.cause, c.current)
		}
	}
}

func TestAdvertisedAddressIsTriedOnlyAfterAFailureAndWithoutTheAPIKey(t *testing.T) {
	t.Setenv("HIGHWATER_API_KEY", "secret")
	var requests atomic.Int64
	voter := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if got := r.Header.Get("Authorization"); got != "" {
			t.Errorf("the advertised address received the credentials %q, want none", got)
		}
	}))
	defer voter.Close()
	seen := wire.Cluster{Node: "n1", Nodes: []wire.Node{{ID: "n2", Healthy: true, HTTPAddr: voter.Listener.Addr().String()}}}
	balancer := View{Cluster: &seen}
	removed := View{Endpoint: "http://" + testkit.FreeAddr(t), Err: errors.New("refused")}
	for want, views := range [][]View{{balancer}, {balancer, removed}} {
		causes := unreachableVoters(t.Context(), plain, seen, views)
		if got := requests.Load(); len(causes) > 0 || got != int64(want) {
			t.Errorf("unreachableVoters returned %q after %d requests, want no cause after %d", causes, got, want)
		}
	}
}

func TestBalancerStaysHealthyForACallerWithOneAddressFamily(t *testing.T) {
	t.Parallel()
	seen := wire.Cluster{Node: "n1", Nodes: []wire.Node{{ID: "n2", Healthy: true, HTTPAddr: testkit.FreeAddr(t)}}}
	const endpoint = "https://balancer.example"
	up := func(address string) View {
		return View{Endpoint: endpoint, Address: address, Cluster: &seen}
	}
	down := func(address, why string) View {
		return View{Endpoint: endpoint, Address: address, Err: errors.New(why)}
	}
	untrusted := View{Endpoint: endpoint, Address: "::1", Err: new(tls.CertificateVerificationError)}
	for name, c := range map[string]struct {
		views []View
		want  int
	}{
		"no IPv6":             {[]View{up("127.0.0.1"), up("127.0.0.2"), down("::1", "unreachable")}, 0},
		"no IPv4":             {[]View{down("127.0.0.1", "unreachable"), down("127.0.0.2", "unreachable"), up("::1")}, 0},
		"one address is down": {[]View{up("127.0.0.1"), down("127.0.0.2", "refused"), up("::1")}, 1},
		"a bad certificate":   {[]View{up("127.0.0.1"), untrusted}, 1},
		"the name is down":    {[]View{{Cluster: &seen}, down("127.0.0.1", "refused"), down("::1", "refused")}, 1},
	} {
		if causes := unreachableVoters(t.Context(), plain, seen, c.views); len(causes) != c.want {
			t.Errorf("%s: unreachableVoters returned %q, want %d causes", name, causes, c.want)
		}
	}
}
