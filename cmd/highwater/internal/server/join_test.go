package server

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/internal/testkit"
)

// The API has its own CA and requires client certificates, and the first URL leads to an empty node.
func TestJoinFindsClusterWithSeparateAPICA(t *testing.T) {
	api, peers := newCA(t), newCA(t)
	install(t, api, "n", certs.Node("n-*", []string{"127.0.0.1"}, 30))
	s := Config{
		TLSCert: filepath.Join(api, "n.crt"), TLSKey: filepath.Join(api, "n.key"),
		TLSClientCA: filepath.Join(api, "ca.crt"), ClusterTLSCA: filepath.Join(peers, "ca.crt"),
	}
	for _, id := range []string{"", "c1"} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"cluster_id":%q,"node":"n-1"}`, id)
		}))
		var err error
		if server.TLS, err = s.tls().Load(); err != nil {
			t.Fatal(err)
		}
		server.StartTLS()
		defer server.Close()
		s.Join = append(s.Join, server.URL)
	}
	for ca, want := range map[string]string{"": "", s.TLSClientCA: "c1"} {
		s.JoinTLSCA = ca
		target, err := s.joinTarget()
		must(t, err)
		testkit.Eventually(t, "--join-tls-ca="+ca, func() error {
			// An untrusted certificate can hide a cluster.
			if got, err := target.clusterID(t.Context()); got != want || (err == nil) == (want == "") {
				return fmt.Errorf("found cluster %q (%v), want %q", got, err, want)
			}
			return nil
		})
	}
}

func TestJoinFindsNoClusterOnlyWhereNoneCanBe(t *testing.T) {
	t.Parallel()
	serve := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.URL
	}
	respond := func(status int, contentType, body string) string {
		return serve(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/"+contentType)
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		})
	}
	problem := func(status int, code string) string {
		return respond(status, "problem+json", fmt.Sprintf(`{"type":"urn:highwater:problem:%s","status":%d}`, code, status))
	}
	empty := respond(200, "json", `{"node":"n1"}`)
	closes := serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	frozen := serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	for name, c := range map[string]struct {
		url       string
		mayBeHere bool
	}{
		"empty node":                     {empty, false},
		"connection refused":             {"http://" + testkit.FreeAddr(t), false},
		"TCP balancer without a backend": {closes, false},
		"balancer's 502":                 {respond(502, "xhtml+xml", "<p>Bad Gateway</p>"), false},
		"balancer's 503":                 {respond(503, "json", `{"message":"no upstream"}`), false},
		"wrong API key":                  {problem(401, "unauthenticated"), true},
		"missing permission":             {problem(403, "forbidden"), true},
		"busy node":                      {problem(429, "too-busy"), true},
		"node's 503":                     {problem(503, "no-leader"), true},
		"proxy's 403":                    {respond(403, "xhtml+xml", "<p>Forbidden</p>"), true},
		"another service":                {respond(200, "json", "{}"), true},
		"wrong scheme":                   {strings.Replace(empty, "http:", "https:", 1), true},
		"frozen node":                    {frozen, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			target, err := (&Config{Join: []string{c.url}}).joinTarget()
			must(t, err)
			// A busy machine can add a timeout, but cannot make a server look absent.
			testkit.Eventually(t, "the URL is judged", func() error {
				id, err := target.clusterID(t.Context())
				if id != "" || c.mayBeHere && (err == nil || !strings.Contains(err.Error(), c.url)) {
					t.Fatalf("got %q, %v; want an error that names the URL", id, err)
				}
				if c.mayBeHere {
					return nil
				}
				return err
			})
		})
	}
}

func TestJoinWaitsWhileItsURLsDisagree(t *testing.T) {
	var s Config
	var added atomic.Int32
	var stray *httptest.Server
	for _, id := range []string{"stray", "own", "own"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				added.Add(1)
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"cluster_id":%q,"node":"n1","leader":"n1"}`, id)
		}))
		defer server.Close()
		s.Join, stray = append(s.Join, server.URL), cmp.Or(stray, server)
	}
	target, err := s.joinTarget()
	must(t, err)
	_, err = target.join(t.Context(), cluster.Joiner{ID: "n4"})
	if err == nil || !strings.Contains(err.Error(), "cluster stray at "+stray.URL) || added.Load() != 0 {
		t.Errorf("%d requests to join, and the error %v", added.Load(), err)
	}
	if id, err := target.clusterID(t.Context()); id != "own" {
		t.Errorf("found cluster %q, %v", id, err)
	}
	stray.Close()
	if id, err := target.join(t.Context(), cluster.Joiner{ID: "n4"}); id != "own" {
		t.Errorf("joined cluster %q, %v", id, err)
	}
}

func TestJoinTrustsARotatedCA(t *testing.T) {
	old, rotated := newCA(t), newCA(t, "n1")
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"cluster_id":"c1","node":"n1","leader":"n1"}`)
	}))
	var err error
	if server.TLS, err = (setting.TLSFiles{Cert: rotated + "/n1.crt", Key: rotated + "/n1.key"}).Load(); err != nil {
		t.Fatal(err)
	}
	server.StartTLS()
	defer server.Close()
	target, err := (&Config{Join: []string{server.URL}, JoinTLSCA: old + "/ca.crt"}).joinTarget()
	must(t, err)
	if id, err := target.clusterID(t.Context()); err == nil {
		t.Fatalf("found cluster %q with the old CA", id)
	}
	must(t, os.Rename(rotated+"/ca.crt", old+"/ca.crt"))
	if id, err := target.join(t.Context(), cluster.Joiner{ID: "n2"}); id != "c1" {
		t.Errorf("joined cluster %q, %v", id, err)
	}
}
