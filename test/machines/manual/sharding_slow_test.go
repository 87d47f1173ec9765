//go:build slow

package manual

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/files"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

// The sh blocks of docs/operate/sharding.md, in order, after the one that sets variables.
const (
	closeSource = iota + 1
	drainSource
	raiseFloor
	moveSequences
	openTarget
)

// shortSleep makes each minute of the page 0.6 s.
const shortSleep = `sleep() { command sleep "$1e-2"; }` + "\n"

// shard is a cluster of three machines.
type shard struct {
	dir  string
	urls []string
	// overwrite lets highwater apply revive a revoked API key, as "Move back" says.
	overwrite string
}

// sharding is two clusters and a guard. At first a owns invoices/, and its tokens are ahead of b's.
type sharding struct {
	*testing.T
	network        *machinetest.Network
	secrets, lines map[string]string // by API key name
	a, b           shard
	trusted        *x509.CertPool
	guard          *files.Dir
}

func newSharding(t *testing.T) *sharding {
	t.Parallel()
	s := &sharding{T: t, network: machinetest.New(t), secrets: map[string]string{}, lines: map[string]string{}}
	for name, rights := range map[string]string{
		"operator": "admin:* operate:* sequence:*",
		"billing":  "lease:invoices/ sequence:invoices/",
		"mail":     "lease:mail/",
		"search":   "lease:search/",
	} {
		secret, line, err := auth.New(name, strings.Fields(rights))
		s.check(err)
		text, err := json.Marshal(line)
		s.check(err)
		s.secrets[name], s.lines[name] = secret, string(text)
	}
	s.trusted = x509.NewCertPool()
	s.a = s.startShard("a", 0, "5000000000", s.lines["operator"], s.lines["billing"], s.lines["mail"])
	s.b = s.startShard("b", 3, "0", s.lines["operator"], s.lines["search"])
	s.check(files.Install(filepath.Join(s.network.Dir, "guard")))
	var err error
	s.guard, err = files.Open(filepath.Join(s.network.Dir, "guard"))
	s.check(err)
	return s
}

func (s *sharding) check(err error) {
	s.Helper()
	must(s, err)
}

// startShard gives its machines the three numbers after offset.
func (s *sharding) startShard(name string, offset int, floor string, authLines ...string) shard {
	c, nodes := shard{dir: filepath.Join(s.network.Dir, "cluster-"+name)}, ""
	for i := 1; i <= 3; i++ {
		s.network.Boot(fmt.Sprintf("%s%d=%d", name, i, offset+i))
		nodes += fmt.Sprintf(" %s%d=10.0.0.%d", name, i, offset+i)
		c.overwrite += fmt.Sprintf(" --overwrite %s%d", name, i)
		c.urls = append(c.urls, fmt.Sprintf("https://10.0.0.%d:8400", offset+i))
	}
	s.network.Run("highwater init --dir " + c.dir + nodes)
	s.check(os.WriteFile(filepath.Join(c.dir, "keys"), []byte(strings.Join(authLines, "\n")), 0o600))
	s.network.Run(fmt.Sprintf(`printf '%%s\n' HIGHWATER_RAFT_TIMEOUT=1s HIGHWATER_TOKEN_FLOOR=%s | tee -a %s/*/highwater.env
		highwater apply --yes --dir %[2]s --new-cluster --package '%s'`, floor, c.dir, machinetest.Package(s)))
	ca, err := os.ReadFile(filepath.Join(c.dir, "certs", "ca.crt"))
	s.check(err)
	s.trusted.AppendCertsFromPEM(ca)
	return c
}

func (s *sharding) client(key string, urls ...string) *client.Client {
	transport := &http.Transport{DialContext: s.network.Dial, TLSClientConfig: &tls.Config{RootCAs: s.trusted}}
	s.Cleanup(transport.CloseIdleConnections)
	c, err := client.New(client.Config{Endpoints: urls, APIKey: s.secrets[key], HTTP: &http.Client{Transport: transport}})
	s.check(err)
	return c
}

// move runs steps of the document.
func (s *sharding) move(from, to shard, steps ...int) {
	s.Helper()
	blocks := testkit.Blocks(s, "docs/operate/sharding.md", "sh")
	if len(blocks) != openTarget+1 {
		s.Fatalf("the document has %d sh blocks", len(blocks))
	}
	script := "set -u\n" + shortSleep + blocks[0].Text + fmt.Sprintf("FROM=%q TO=%q\n", from.dir, to.dir)
	for _, step := range steps {
		script += confirmed(blocks[step].Text)
	}
	if to.dir == s.a.dir {
		script = strings.TrimSpace(script) + " && exit 1; highwater apply --yes --dir " + to.dir + to.overwrite
	}
	s.network.Run(script)
}

// The tests wait for this TTL, but an acquire fails if its response takes longer.
var invoiceRequest = lease.AcquireRequest{Resource: "invoices/1", Holder: "worker", TTL: 3 * time.Second}

func (s *sharding) acquire(c shard) lease.Lease {
	s.Helper()
	grant, err := s.client("billing", c.urls...).Acquire(s.Context(), invoiceRequest)
	s.check(err)
	return grant.Lease
}

func (s *sharding) write(l lease.Lease) error {
	return s.guard.Write(fence.WithToken(s.Context(), fence.FromLease(l)), l.Resource, []byte("paid"))
}

// takeOver checks that only the target grants the resource, and that its holder fences the old one.
func (s *sharding) takeOver(from, to shard, old lease.Lease) lease.Lease {
	s.Helper()
	_, err := s.client("operator", from.urls...).Get(s.Context(), old.Resource)
	if !errors.Is(err, lease.ErrNotHeld) {
		s.Errorf("the source still has a holder: %v", err)
	}
	for _, url := range from.urls {
		_, err := s.client("billing", url).Acquire(s.Context(), invoiceRequest)
		s.wantUnauthenticated("a straggler", err)
	}
	successor := s.acquire(to)
	s.check(s.write(successor))
	if err := s.write(old); !errors.Is(err, fence.ErrFenced) {
		s.Errorf("write with token %d after %d: %v", old.Token, successor.Token, err)
	}
	return successor
}

func (s *sharding) wantUnauthenticated(who string, err error) {
	s.Helper()
	// After a retry, the client reports an unknown outcome that quotes the 401.
	if err == nil || !strings.Contains(err.Error(), string(lease.CodeUnauthenticated)) {
		s.Errorf("%s got %v, want 401", who, err)
	}
}

// advance checks that each sequence continues above its last value, and takes it far past the token counter.
func (s *sharding) advance(c shard, last map[string]lease.Token) {
	s.Helper()
	for name := range last {
		got, err := s.client("billing", c.urls...).Next(s.Context(), lease.NextRequest{Name: name, Count: 100_000})
		s.check(err)
		if got.First <= last[name] {
			s.Errorf("%s went back from %d to %d", name, last[name], got.First)
		}
		last[name] = got.Last
	}
}

// createSequences creates one sequence of each kind on a, and returns the values that they must exceed.
func (s *sharding) createSequences() map[string]lease.Token {
	last := map[string]lease.Token{"invoices/line items": 0, "invoices/deleted": 0}
	s.advance(s.a, last)
	operator := s.client("operator", s.a.urls...)
	s.check(operator.DeleteSequence(s.Context(), lease.DeleteSequenceRequest{Name: "invoices/deleted"}))
	_, err := operator.Next(s.Context(), lease.NextRequest{Name: "invoices/deleted", Count: 1}) // as step 4 advises
	s.check(err)
	_, err = operator.StartSequence(s.Context(), lease.StartRequest{Name: "invoices/unused", Start: 9e12})
	s.check(err)
	last["invoices/unused"] = 9e12 - 1
	return last
}

// keepUsing acquires leases of another prefix until the test ends, and fails the test if any is refused.
func (s *sharding) keepUsing(c shard, key string) {
	bystander := s.client(key, c.urls...)
	var wg sync.WaitGroup
	s.Cleanup(wg.Wait)
	wg.Go(func() {
		for i, tick := 0, time.Tick(50*time.Millisecond); s.Context().Err() == nil; i++ {
			r := lease.AcquireRequest{Resource: fmt.Sprint(key, "/", i), Holder: key, TTL: time.Hour}
			if _, err := bystander.Acquire(s.Context(), r); err != nil && s.Context().Err() == nil {
				s.Errorf("%s: %v", r.Resource, err)
			}
			<-tick
		}
	})
}

// queue adds a waiter for the invoice, and returns its eventual result.
func (s *sharding) queue(c *client.Client) <-chan error {
	result, r := make(chan error, 1), invoiceRequest
	r.Wait = time.Minute
	go func() {
		_, err := c.Acquire(s.Context(), r)
		result <- err
	}()
	clustertest.AwaitWaiters(s, c, r.Resource, 1)
	return result
}

func TestMovePrefixKeepsTokensRising(t *testing.T) {
	s := newSharding(t)
	s.keepUsing(s.a, "mail")
	s.keepUsing(s.b, "search")
	sequences := s.createSequences()

	// This client is never stopped. Its session outlasts every step but the drain.
	straggler := s.client("billing", s.a.urls...)
	session, err := straggler.HoldSession(t.Context(), lease.CreateSessionRequest{Holder: "old", TTL: 8 * time.Second})
	s.check(err)
	defer session.Close()
	old, err := session.Hold(t.Context(), lease.AcquireRequest{Resource: invoiceRequest.Resource, Holder: "old"})
	s.check(err)
	s.check(s.write(old.Lease()))
	waiter := s.queue(straggler)

	s.move(s.a, s.b, closeSource, drainSource, raiseFloor, moveSequences, openTarget)
	if old.Context().Err() == nil {
		t.Error("the old holder is still working")
	}
	s.wantUnauthenticated("the waiter", <-waiter)
	second := s.takeOver(s.a, s.b, old.Lease())
	s.advance(s.b, sequences)

	// Put b ahead, so that moving back needs the floor too.
	_, err = s.client("operator", s.b.urls...).RaiseFloor(t.Context(), lease.FloorRequest{AtLeast: second.Token + 1e4})
	s.check(err)
	r := invoiceRequest
	r.Wait = time.Minute
	third, err := s.client("billing", s.b.urls...).Acquire(t.Context(), r)
	s.check(err)
	s.check(s.write(third.Lease))

	s.move(s.b, s.a, closeSource, drainSource, raiseFloor, moveSequences, openTarget)
	s.takeOver(s.b, s.a, third.Lease)
	s.advance(s.a, sequences)
}

func TestMovePrefixFailsWithoutTheFloor(t *testing.T) {
	s := newSharding(t)
	old := s.acquire(s.a)
	s.check(s.write(old))
	s.move(s.a, s.b, closeSource, drainSource, moveSequences, openTarget)
	if err := s.write(s.acquire(s.b)); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("the new holder's write: %v, want it fenced", err)
	}
	if err := s.write(old); err != nil {
		t.Errorf("the old holder's write: %v, want it accepted", err)
	}
}
