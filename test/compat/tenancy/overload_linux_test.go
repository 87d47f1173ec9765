//go:build docker

package tenancy

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// TestOverloadInContainersOf256MiB depends on timing, so it needs Docker and an otherwise idle machine. Stage containers
// runs after the parallel stages.
func TestOverloadInContainersOf256MiB(t *testing.T) {
	s := newSite(t)
	nodes := s.startContainers()
	s.awaitMetric(0, "highwater_state_limit_bytes", capacityAt256MiB)
	s.flood(1, 1000, "{}")
	target := s.endpoints[0]

	// One node takes the whole load, and every renewal.
	held, err := s.client("quiet", target).Acquire(t.Context(),
		lease.AcquireRequest{Resource: "held", Holder: "h", TTL: 3 * time.Second})
	must(t, err)
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()

	upload := []byte(fmt.Sprintf("POST /v1/batch HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n"+
		"Content-Length: %d\r\n\r\n%s", s.keys["noisy"].Key, 1<<20, strings.Repeat(" ", 1<<20-1)))
	for range 500 {
		conn, err := net.Dial("tcp", strings.TrimPrefix(target, "http://"))
		must(t, err)
		context.AfterFunc(ctx, func() { conn.Close() })
		load.Go(func() { conn.Write(upload) })
	}
	operation := `{"op":"acquire","resource":"r","holder":"h","metadata":{"x":"` + strings.Repeat("x", 930) + `"}}`
	batch := `{"operations":[` + strings.Repeat(operation+",", 999) + operation + `]}`
	var mu sync.Mutex
	outcomes := map[string]int{}
	for range 200 {
		load.Go(func() {
			for ctx.Err() == nil {
				outcome := "200"
				if _, err := s.send("noisy", "POST", target+"/v1/batch", rand.Text(), batch); err != nil {
					outcome = err.Error()[:3]
				}
				mu.Lock()
				outcomes[outcome]++
				mu.Unlock()
			}
		})
	}

	var slowest time.Duration
	for renewal := fmt.Sprintf(`{"token":%d}`, held.Token); ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
		begun := time.Now()
		if _, err := s.send("quiet", "PUT", target+"/v1/leases/held", "", renewal); err != nil {
			t.Errorf("renewal: %v", err)
			break
		}
		slowest = max(slowest, time.Since(begun))
	}
	load.Wait()
	for _, node := range nodes {
		if state := run(t, "docker", "inspect", "-f", "{{.State.Status}}", node); state != "running" {
			t.Errorf("%s is %s", node, state)
		}
	}
	metrics, _ := s.get(0, "/metrics")
	t.Logf("slowest renewal: %v; batches by status: %v", slowest, outcomes)
	t.Log(regexp.MustCompile(`(?m)^(highwater_limit_reached_total\S+ [1-9]|process_resident_memory_bytes).*`).
		FindAllString(metrics, -1))
}
