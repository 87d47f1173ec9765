package conversations

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

const (
	bucket      = "data"
	memoryLimit = 512 << 20
)

// variant is a way to run the proxy. With s3, clients use it as their HTTP proxy.
type variant struct {
	name                       string
	tls, s3, authority, exempt bool
	inCI                       string // the service with which CI runs it, if any
}

var variants = []variant{
	{name: "plain", inCI: "Go, HTTP 1.1"},
	{name: "TLS", tls: true, inCI: "Go, HTTP 2"},
	{name: "s3 and authority", s3: true, authority: true, inCI: "Go, HTTP 1.1"},
	{name: "TLS, s3 and authority", tls: true, s3: true, authority: true, inCI: "Go, HTTP 1.1 with TLS"},
	{name: "exempt", exempt: true, inCI: "Go, HTTP 1.1"},
	{name: "only s3", s3: true},
	{name: "only authority", authority: true},
}

// site has what all services and proxies share: a certificate, and a cluster with leases.
type site struct {
	binary, endpoint string
	ca, cert, key    string
	roots            *x509.CertPool
	tokens           map[string]string
}

func newSite(t *testing.T) *site {
	dir := t.TempDir()
	s := &site{binary: testbin.Current(t), endpoint: clustertest.Single(t), tokens: map[string]string{},
		ca: dir + "/ca.crt", cert: dir + "/host.crt", key: dir + "/host.key"}
	testbin.Run(t, nil, s.binary, "cert", "init", "--dir", dir)
	testbin.Run(t, nil, s.binary, "cert", "node", "--dir", dir, "--id", "host", "--host", "127.0.0.1")
	var err error
	s.roots, err = textfile.CertPool(s.ca)
	must(t, err)
	cluster := clustertest.Connect(t, s.endpoint)
	for _, resource := range []string{"a", "b", "streams"} {
		grant, err := cluster.Acquire(t.Context(), lease.AcquireRequest{Resource: resource, Holder: "job", TTL: 24 * time.Hour})
		must(t, err)
		s.tokens[resource] = grant.Token.String()
	}
	if filepath.IsAbs(*binaryFlag) {
		s.binary = *binaryFlag
	} else if *binaryFlag != "" {
		s.binary = testbin.ReleasedAt(t, *binaryFlag)
	}
	return s
}

// proxy is a running highwater fence proxy.
type proxy struct {
	variant
	service *service
	tokens  map[string]string
	url     *url.URL
	process *testkit.Process
	remote  fencehttp.Remote
}

func (s *site) startProxy(t *testing.T, target *service, v variant) *proxy {
	p := &proxy{variant: v, service: target, tokens: s.tokens, url: &url.URL{Scheme: "http", Host: testkit.FreeAddr(t)}}
	resource := "{id}"
	if v.exempt {
		resource = "-"
	}
	args := []string{"fence", "proxy", target.url.String(), "--listen", p.url.Host, "--state-dir", t.TempDir(),
		"--rule", "GET /" + bucket + "/streams/{key...} => -", "--rule", "* /" + bucket + "/{id}/{key...} => " + resource}
	if v.tls {
		args, p.url.Scheme = append(args, "--tls-cert", s.cert, "--tls-key", s.key), "https"
	}
	if v.s3 {
		args = append(args, "--s3")
	}
	start := func(quarantine string) {
		cmd := exec.Command(s.binary, append(args, "--quarantine", quarantine)...)
		cmd.Env = []string{"SSL_CERT_FILE=" + s.ca, fmt.Sprint("GOMEMLIMIT=", memoryLimit), "HIGHWATER_NO_AUTHORITY=true"}
		p.process = testkit.Start(t, cmd)
		p.process.AwaitOutput(t, "guarding", 1)
	}
	if v.authority { // after an orderly stop, tokens need not wait for a quarantine
		args = append(args, "--authority", s.endpoint)
		start("1ns")
		p.process.Signal(t, syscall.SIGTERM)
		p.process.Wait(t)
	}
	start("1h")
	p.remote = fencehttp.Remote{URL: p.url.String(),
		HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: s.roots}}}}
	return p
}

// quarantines waits for the requests in flight, and returns how many have had an unknown outcome so far.
func (p *proxy) quarantines(t *testing.T) (count uint64) {
	testkit.Within(t, *patience, "the proxy's requests to finish", func() error {
		status, err := p.remote.Status(t.Context())
		if err == nil && status.UnderWay > 0 {
			err = fmt.Errorf("%d are in flight", status.UnderWay)
		}
		count = status.LimitsReached["quarantine"]
		return err
	})
	return count
}

func (p *proxy) wantWithinMemoryLimit(t *testing.T) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.process.Cmd.Process.Pid))
	_, figure, _ := strings.Cut(string(status), "VmHWM:")
	var peakKiB int
	_, malformed := fmt.Sscan(figure, &peakKiB)
	must(t, cmp.Or(err, malformed))
	t.Logf("the proxy's peak memory was %d MiB", peakKiB>>10)
	if peakKiB<<10 > memoryLimit {
		t.Errorf("the proxy exceeded its limit of %d MiB", memoryLimit>>20)
	}
}
