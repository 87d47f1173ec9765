//go:build docker

package tenancy

import (
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

func TestFloodInContainersOf256MiB(t *testing.T) {
	testkit.Requires(t, "docker")
	s := newSite(t)
	nodes := s.startContainers()
	for i := range nodes {
		s.awaitMetric(i, "highwater_state_limit_bytes", capacityAt256MiB)
	}
	ctx, noisy, quiet := t.Context(), s.client("noisy"), s.client("quiet")
	held, err := acquire(ctx, noisy, "held")
	must(t, err)

	s.flood(1, 1000, "{}")
	// Refused requests still pass through the log. These fill it until the leader compacts it, so that the
	// stopped node must catch up from a snapshot.
	run(t, "docker", "kill", nodes[2])
	s.endpoints = s.endpoints[:2]
	s.flood(100, 240, `{"x":"`+strings.Repeat("x", 4000)+`"}`)
	s.endpoints = s.endpoints[:3]
	run(t, "docker", "start", nodes[2])
	s.awaitReady()

	renewal := lease.RenewRequest{Resource: "held", Token: held.Token}
	_, err = noisy.Renew(ctx, renewal)
	must(t, err)
	results, err := noisy.Batch(ctx, lease.BatchRequest{Operations: []lease.Operation{{Renew: &renewal}}})
	if err != nil || results[0].Err != nil {
		t.Fatalf("Batch with a renewal returned %+v, %v; want success", results, err)
	}
	must(t, noisy.Release(ctx, lease.ReleaseRequest{Resource: "held", Token: held.Token}))
	_, err = quiet.Next(ctx, lease.NextRequest{Name: "new"})
	must(t, err)
	t.Setenv("HIGHWATER_API_KEY", s.keys["quiet"].Key)
	run(t, testbin.Current(t), "lock", "--endpoints", strings.Join(s.endpoints, ","), "--ttl=5m", "job", "--", "true")

	for i, node := range nodes {
		if state := run(t, "docker", "inspect", "-f", "{{.State.Status}}", node); state != "running" {
			t.Errorf("%s is %s", node, state)
		}
		metrics, _ := s.get(i, "/metrics")
		t.Log(regexp.MustCompile(`(?m)^(highwater_leases|process_resident_memory_bytes) .*`).FindAllString(metrics, -1))
	}
}

// flood sends keyed batches of acquires on 32 connections, until some are refused for lack of memory.
func (s *site) flood(refusals int64, operations int, metadata string) {
	s.t.Helper()
	var sent, refused atomic.Int64
	var senders sync.WaitGroup
	for i := range 32 {
		url := s.endpoints[i%len(s.endpoints)] + "/v1/batch"
		senders.Go(func() {
			for refused.Load() < refusals && sent.Add(1) <= 2000 {
				const format = `{"op":"acquire","resource":"%s/%d","holder":"h","ttl_ms":3600000,"metadata":%s}`
				key, ops := rand.Text(), make([]string, operations)
				for j := range ops {
					ops[j] = fmt.Sprintf(format, key, j, metadata)
				}
				text, err := s.send("noisy", "POST", url, key, `{"operations":[`+strings.Join(ops, ",")+`]}`)
				if err != nil && strings.HasPrefix(err.Error(), "429") && strings.Contains(text, "memory limit") {
					refused.Add(1)
				}
			}
		})
	}
	senders.Wait()
	if refused.Load() < refusals {
		s.t.Fatalf("%d of %d batches were refused for lack of memory", refused.Load(), sent.Load())
	}
}

// startContainers starts three nodes on the host's loopback interface, and returns the containers' names.
func (s *site) startContainers() (names []string) {
	t, binary := s.t, testbin.Current(s.t)
	image := "highwater-memory-" + strings.ToLower(rand.Text())
	libraries, _ := exec.Command("ldd", binary).Output() // fails for a static binary
	files := append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), binary, s.authFile)
	archive := filepath.Join(t.TempDir(), "root.tar")
	run(t, "tar", append([]string{"-chf", archive}, files...)...)
	run(t, "docker", "import", archive, image)
	t.Cleanup(func() { run(t, "docker", "rmi", image) })

	var addrs []string
	for range 6 {
		addrs = append(addrs, testkit.FreeAddr(t))
	}
	for i := range 3 {
		id := fmt.Sprint("n", i+1)
		name := image + "-" + id
		run(t, "docker", "create", "--name", name, "--network=host", "--memory=256m", "--memory-swap=256m",
			"--volume=/data", image, binary, "serve", "--node-id", id, "--data-dir=/data", "--auth-file", s.authFile,
			"--raft-timeout=1s", "--cluster-addr", addrs[i], "--http-addr", addrs[3+i],
			"--initial-cluster", fmt.Sprintf("n1=%s,n2=%s,n3=%s", addrs[0], addrs[1], addrs[2]))
		t.Cleanup(func() {
			if t.Failed() {
				log, _ := exec.Command("docker", "logs", "--tail=20", name).CombinedOutput()
				t.Logf("%s: %s\n%s", id, run(t, "docker", "inspect", "-f", "{{json .State}}", name), log)
			}
			run(t, "docker", "rm", "--force", "--volumes", name)
		})
		names, s.endpoints = append(names, name), append(s.endpoints, "http://"+addrs[3+i])
	}
	run(t, "docker", append([]string{"start"}, names...)...)
	s.awaitReady()
	return names
}
