package system

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/test/bench/load"
)

// The parameters of every acquire.
const (
	holder  = "compare"
	ttl     = time.Minute
	maxWait = 30 * time.Second
)

// Highwater runs "highwater serve" with its defaults, except for the options that are set.
type Highwater struct {
	Binary   string
	GoClient bool // use package client instead of the minimal client
	TLS      bool // on both ports
	APIKeys  bool
	Audit    bool

	tlsConfig *tls.Config
	apiKey    string
}

// SharedPlacements is empty for the minimal client, which sends one request at a time.
func (h *Highwater) SharedPlacements() []Placement {
	if h.GoClient {
		return []Placement{SharedAll}
	}
	return nil
}

func (h *Highwater) configure(ctx context.Context, dir string, nodes []*Node) error {
	for _, n := range nodes {
		n.command = []string{
			h.Binary, "serve", "--node-id", n.name(), "--data-dir", n.dir,
			"--http-addr", n.addr, "--cluster-addr", n.peerAddr, "--initial-cluster", initialCluster(nodes, ""),
		}
		if h.Audit {
			n.command = append(n.command, "--audit-log", n.dir+".audit")
		}
	}
	if h.TLS {
		if err := h.enableTLS(ctx, dir, nodes); err != nil {
			return err
		}
	}
	if h.APIKeys {
		return h.enableAPIKeys(ctx, dir, nodes)
	}
	return nil
}

func (h *Highwater) dial(ctx context.Context, addrs []string) (load.Client, error) {
	if h.GoClient {
		return h.dialGo(addrs)
	}
	return h.dialMinimal(ctx, addrs[0])
}

func (h *Highwater) status(ctx context.Context, n *Node) (status, error) {
	if _, err := h.request(ctx, n, "GET", "/readyz", ""); err != nil {
		return status{}, err
	}
	leader, err := h.Gauge(ctx, n, "highwater_leader")
	if err != nil || leader == 0 {
		return status{}, err
	}
	term, err := h.Gauge(ctx, n, "highwater_term")
	return status{leader: true, term: int(term)}, err
}

// Gauge reads a metric that has no labels.
func (h *Highwater) Gauge(ctx context.Context, n *Node, name string) (float64, error) {
	metrics, err := h.request(ctx, n, "GET", "/metrics", "")
	if err != nil {
		return 0, err
	}
	match := regexp.MustCompile("\n" + name + " (.+)").FindStringSubmatch(metrics)
	if match == nil {
		return 0, fmt.Errorf("%s has no metric %s", n.name(), name)
	}
	return strconv.ParseFloat(match[1], 64)
}

// Fill acquires the leases numbered from first up to end for a day, in batches without idempotency keys.
func (h *Highwater) Fill(ctx context.Context, n *Node, first, end int) error {
	const acquire = `{"op":"acquire","resource":"fill/resource-%07d","holder":%q,"ttl_ms":86400000}`
	for next := first; next < end; {
		var batch []string
		for ; next < end && len(batch) < 1000; next++ {
			batch = append(batch, fmt.Sprintf(acquire, next, holder))
		}
		results, err := h.request(ctx, n, "POST", "/v1/batch", `{"operations":[`+strings.Join(batch, ",")+`]}`)
		if err != nil {
			return err
		}
		if granted := strings.Count(results, `"status":201`); granted != len(batch) {
			return fmt.Errorf("a batch granted %d of %d leases: %.300s", granted, len(batch), results)
		}
	}
	return nil
}

// AwaitLeases waits until the node's own state holds at least count leases.
func (h *Highwater) AwaitLeases(ctx context.Context, n *Node, count int) error {
	return n.await(ctx, func(ctx context.Context) error {
		leases, err := h.Gauge(ctx, n, "highwater_leases")
		if err == nil && int(leases) < count {
			return fmt.Errorf("it has %.0f of %d leases", leases, count)
		}
		return err
	})
}

func (h *Highwater) url(addr string) string {
	if h.TLS {
		return "https://" + addr
	}
	return "http://" + addr
}

// request sends a request that is not part of the measured load, and returns the body of a 200 response.
func (h *Highwater) request(ctx context.Context, n *Node, method, path, body string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, h.url(n.addr)+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/json")
	if h.APIKeys {
		request.Header.Set("Authorization", "Bearer "+h.apiKey)
	}
	transport := &http.Transport{TLSClientConfig: h.tlsConfig, DisableKeepAlives: true, DisableCompression: true}
	response, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s %s: %s %s", method, path, response.Status, text)
	}
	return string(text), err
}
