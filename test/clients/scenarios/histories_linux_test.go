package scenarios

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// After a restart, one address accepts connections before the others, and has no leader yet. So the connections that
// a client opens for the other addresses lead there too. Later, that address freezes.
func TestLeaseSurvivesTheFreezingOfTheNodeThatRestartedFirst(t *testing.T) {
	takesSeconds(t)
	name := newName(t, addressesOfNodes...)
	c := launch(t, testbin.Current(t), 1, "--http-advertise", clusterName+":8400")
	c.AwaitReady(0)
	var holders workers
	var earliest []*relay
	for _, l := range languages(t) {
		var refusals atomic.Int32
		var quorum atomic.Bool
		node := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if quorum.Load() {
				c.proxy().ServeHTTP(w, r)
				return
			}
			refusals.Add(1)
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, `{"type":"urn:highwater:problem:no-leader","status":503,"applied":"no"}`)
		}))[len("http://"):]
		port := fmt.Sprint(":", testkit.FreePort(t))
		earliest = append(earliest, startRelayAt(t, addressesOfNodes[0]+port, node))
		holders = append(holders, name.knownTo(l).start(t, renewing, endpoints("http://"+clusterName+port)))
		testkit.Until(t, l.name+" to try every address twice", func() bool { return refusals.Load() > 6 })
		for _, address := range addressesOfNodes[1:] {
			startRelayAt(t, address+port, node)
		}
		quorum.Store(true)
	}
	holders.expect("held")
	for _, r := range earliest {
		r.silent.Store(true)
	}
	c.outlast(ttl)
	c.finish(holders)
}

func TestLeaseSurvivesABalancerWithThreeAddressesThatKeepsPickingAFrozenNode(t *testing.T) {
	takesSeconds(t)
	const ttl, badPicks = 15 * time.Second, 5
	name := newName(t, addressesOfNodes...)
	c := launch(t, testbin.Current(t), 1, "--http-advertise", clusterName+":8400")
	c.AwaitReady(0)
	var holders workers
	attempts := map[string]*atomic.Int32{} // since the node froze
	var frozen atomic.Bool
	var renewed sync.Map // by language
	for _, l := range languages(t) {
		count, port := new(atomic.Int32), fmt.Sprint(":", testkit.FreePort(t))
		attempts[l.name] = count
		balancer := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if frozen.Load() && count.Add(1) <= badPicks {
				t.Logf("%s reaches the frozen node at %s", l.name, time.Now().Format(time.StampMilli))
				io.Copy(io.Discard, r.Body)
				<-r.Context().Done()
				return
			}
			c.proxy().ServeHTTP(w, r)
			if r.Header.Get("Idempotency-Key") == "" {
				renewed.Store(l.name, true)
			}
		})}
		defer balancer.Close()
		for _, address := range addressesOfNodes {
			listener, err := net.Listen("tcp", address+port)
			must(t, err)
			go balancer.Serve(listener)
		}
		env := endpoints("http://" + clusterName + port)
		holders = append(holders, name.knownTo(l).start(t, job{TTLMS: ttl.Milliseconds()}, env))
	}
	holders.expect("held")
	// Starting the workers loads the machine. After two responses of a second each, a client hedges too rarely for five
	// bad picks, until a quick response resets its latency.
	renewed.Clear()
	for _, w := range holders {
		testkit.Until(t, w.name+" to renew", func() bool { _, ok := renewed.Load(w.name); return ok })
	}
	frozen.Store(true)
	c.outlast(ttl)
	for language, count := range attempts {
		if count.Load() <= badPicks {
			t.Errorf("%s made %d attempts in a TTL, want more than %d", language, count.Load(), badPicks)
		}
	}
	c.finish(holders)
}
