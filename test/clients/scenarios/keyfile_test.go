package scenarios

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/oidctest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// startWithIssuer starts a node that accepts every token of an issuer. Its admin has an API key.
func startWithIssuer(t *testing.T) (*cluster, *oidctest.Issuer) {
	issuer, highwater, path := oidctest.Start(t), testbin.Current(t), filepath.Join(t.TempDir(), "keys")
	admin := strings.Fields(run(t, nil, highwater, "key", "new", "--name=admin", "--right=lease:*", "--right=operate:*"))
	line := run(t, nil, highwater, "key", "new", "--name=app", "--right=lease:*", "--right=sequence:*",
		"--issuer", issuer.URL, "--subject=worker")
	must(t, os.WriteFile(path, []byte(line+admin[len(admin)-1]), 0o600))
	c := launch(t, highwater, 1, "--auth-file", path, "--issuer-ca", issuer.CAFile)
	var err error
	c.admin, err = client.New(client.Config{Endpoints: c.Endpoints(), APIKey: admin[0], RetryFor: patience})
	must(t, err)
	c.AwaitReady(0)
	return c, issuer
}

func TestLeasesAndWaitsOutlastARotatedTokenAndAMissingFile(t *testing.T) {
	t.Parallel()
	const ttl = 4 * time.Second
	c, issuer := startWithIssuer(t)
	dir, first := t.TempDir(), issuer.Token("worker", nil)
	path := oidctest.Project(t, dir, first)
	env := []string{c.via(0), "HIGHWATER_API_KEY_FILE=" + path}
	waiters := c.enqueue("contested", job{}, env...)
	holders := startAll(t, job{TTLMS: ttl.Milliseconds()}, env...).expect("held")

	// The first use of the new token makes the node fetch the new signing key, and drop the old one.
	issuer.Key = oidctest.NewKey()
	issuer.Publish(issuer.Key.JWK())
	oidctest.Project(t, dir, issuer.Token("worker", nil))
	run(t, env, testbin.Current(t), "status")
	if out, _ := command(t, append(env, "HIGHWATER_API_KEY="+first), testbin.Current(t), "status").CombinedOutput(); !strings.Contains(string(out), "does not publish") {
		t.Fatalf("the first token is not refused: %s", out)
	}
	c.take("rotated", ttl/2) // long enough for every client to have read the file
	c.take("rotated", time.Hour)
	issuer.Override(oidctest.Down)
	must(t, os.Remove(path))
	c.outlast(ttl)

	c.finish(holders)
	c.handOver("contested", waiters)
}

func TestRefusedKeyFileIsReadAgainAndTriedAtEveryEndpoint(t *testing.T) {
	t.Parallel()
	c, issuer := startWithIssuer(t)
	node, err := url.Parse(c.Endpoints()[0])
	must(t, err)
	// proxy passes requests to the node. Those for which spoil is true get a token that has expired.
	proxy := func(spoil func(token string) bool) string {
		server := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(node)
			if spoil(strings.TrimPrefix(r.In.Header.Get("Authorization"), "Bearer ")) {
				r.Out.Header = http.Header{"Authorization": {"Bearer " + issuer.Token("worker", oidctest.Fields{"exp": 1})}}
			}
		}})
		t.Cleanup(server.Close)
		return server.URL
	}
	refusing := proxy(func(string) bool { return true })
	for _, l := range languages(t) {
		dir, old, sequence := t.TempDir(), issuer.Token("worker", nil), job{Sequence: "ids"}
		file := "HIGHWATER_API_KEY_FILE=" + oidctest.Project(t, dir, old)
		var rotated atomic.Bool
		rotating := proxy(func(token string) bool {
			if !rotated.Swap(true) {
				oidctest.Project(t, dir, fmt.Sprintf("\ufeff%q\r\n", issuer.Token("worker", nil)))
			}
			return token == old
		})
		l.start(t, sequence, file, endpoints(rotating)).expect("value")
		l.start(t, sequence, file, endpoints(refusing, node.String())).expect("value")
		if why := l.start(t, sequence, file, endpoints(refusing)).expect("error unauthenticated"); !strings.Contains(why, "expired") {
			t.Errorf("%s: %s", l.name, why)
		}
	}
}
