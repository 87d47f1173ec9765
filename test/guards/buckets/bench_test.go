//go:build slow

package buckets

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

type load struct {
	name        string
	count, size int
}

var loads = []load{{"400x4KiB", 400, 4 << 10}, {"200x200KiB", 200, 200 << 10}, {"1x300MiB", 1, 300 << 20}}

func (l load) sizes() map[string]int {
	sizes := map[string]int{}
	for i := range l.count {
		sizes[fmt.Sprint(i)] = l.size
	}
	return sizes
}

// BenchmarkUpload alternates direct uploads with those through a proxy, as on the page, with TLS, and without --s3 and
// --authority. It compares the fastest round of each.
func BenchmarkUpload(b *testing.B) {
	s := newSite(b)
	s.write(b, "proxy-secret", []byte("unused"))
	routes := []string{
		"rclone --s3-endpoint https://store:9000 --s3-no-check-bucket ",
		rclone,
		strings.ReplaceAll(withTLS(rclone), ":8080", ":8443"),
		strings.ReplaceAll(rclone, ":8080", ":8081"),
	}
	holder := s.start(b, "exec highwater lock exports/daily -c 'echo $FENCING_TOKEN; exec sleep infinity'")
	holder.AwaitOutput(b, "\n", 1)
	token := strings.TrimSpace(holder.Output.String())
	for _, load := range loads {
		b.Run(load.name, func(b *testing.B) {
			plain, secure := s.startProxy(b, ""), s.startProxy(b, tlsFlags, ":8080", ":8443")
			s.startProxy(b, "", ":8080", ":8081", authority, "", "--s3", "--literal-paths")
			files := s.generate(b, "out", load.sizes())
			seconds := make([][]float64, len(routes))
			for b.Loop() {
				for i, route := range routes {
					s.emptyBucket(b)
					syscall.Sync() // or this upload would pay for the previous one
					began := time.Now()
					s.run(b, "FENCING_TOKEN="+token+"; "+route+"copy out store:exports/daily")
					seconds[i] = append(seconds[i], time.Since(began).Seconds())
				}
			}
			s.wantObjects(b, files)
			for _, proxy := range []string{"http://proxy:8080", "https://proxy:8443", "http://proxy:8081"} {
				if mark := s.run(b, "highwater fence floor --tls-ca proxy-certs/ca.crt "+proxy); mark != token {
					b.Fatalf("the mark of %s is %s, want %s: the uploads bypassed it", proxy, mark, token)
				}
			}
			direct := slices.Min(seconds[0])
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(direct, "direct-s")
			b.ReportMetric(slices.Min(seconds[1])/direct, "plain-ratio")
			b.ReportMetric(slices.Min(seconds[2])/direct, "tls-ratio")
			b.ReportMetric(slices.Min(seconds[3])/direct, "without-flags-ratio")
			b.ReportMetric(peakMiB(b, plain), "plain-MiB")
			b.ReportMetric(peakMiB(b, secure), "tls-MiB")
		})
	}
}

// peakMiB returns the most resident memory that a process has had.
func peakMiB(b *testing.B, p *testkit.Process) float64 {
	return processFigure(b, p, "status", "VmHWM:") / 1024
}

// BenchmarkTakeover measures the time from a successor's grant to the end of its seal. The holder is a tool in mid-upload.
// Its lease is revoked right after the signal, so no time passes in which the proxy could notice the silence.
func BenchmarkTakeover(b *testing.B) {
	s := newGuardedSite(b)
	proxy := s.startProxy(b, "--quarantine 10s")
	s.prepareUploaders(b, map[string]int{"a": 4 << 20, "b": 6 << 20, "c": 60 << 20})
	cluster := clustertest.Connect(b, s.endpoint)
	acquire := func(b *testing.B) lease.Token {
		grant, err := cluster.Acquire(b.Context(), lease.AcquireRequest{Resource: "exports/daily", Holder: "job", TTL: time.Hour})
		must(b, err)
		return grant.Token
	}
	seal := func(b *testing.B, token lease.Token) {
		ctx := fence.WithToken(b.Context(), fence.Token{Resource: "exports/daily", Number: int64(token)})
		err := fence.ErrBusy
		for errors.Is(err, fence.ErrBusy) {
			err = fencehttp.Seal(ctx, nil, "http://127.0.0.1:8080")
		}
		must(b, err)
	}
	token := acquire(b)
	seal(b, token)
	for _, tool := range slices.Sorted(maps.Keys(uploaders)) {
		for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGSTOP} {
			b.Run(tool+"/"+unix.SignalName(signal), func(b *testing.B) {
				var seconds []float64
				for b.Loop() {
					s.emptyBucket(b)
					progress := bytesRead(b, proxy) + float64(1<<20+len(seconds)%5<<19)
					old := s.start(b, fmt.Sprintf("http_proxy=http://fence:%d@proxy:8080 exec %s", token, uploaders[tool]))
					old.Await(b, "an upload to be under way", func() bool { return bytesRead(b, proxy) > progress })
					old.Signal(b, signal)
					s.run(b, "highwater revoke exports/daily")
					token = acquire(b)
					granted := time.Now()
					seal(b, token)
					seconds = append(seconds, time.Since(granted).Seconds())
					old.Cmd.Process.Kill()
					old.Wait(b)
				}
				slices.Sort(seconds)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(seconds[len(seconds)/2], "median-s")
				b.ReportMetric(slices.Max(seconds), "max-s")
			})
		}
	}
	if status := s.run(b, "highwater fence status http://proxy:8080"); strings.Contains(status, "reached: quarantine") {
		b.Errorf("the status is\n%s\nwant no quarantine", status)
	}
}

// BenchmarkProxyCPU alternates uploads through this proxy and the last release's, and compares their total CPU time.
func BenchmarkProxyCPU(b *testing.B) {
	s := newSite(b)
	s.write(b, "proxy-secret", []byte("unused"))
	released := testbin.ReleasedAt(b, testbin.Latest())
	tools := map[string]string{
		"rclone":     rclone + "copy out store:exports/daily",
		"rclone-tls": withTLS(rclone) + "copy out store:exports/daily",
		"mc":         viaProxy + "mc cp --quiet --recursive out/ job/exports/daily/", // with aws-chunked
	}
	for _, tool := range slices.Sorted(maps.Keys(tools)) {
		for _, load := range loads[1:] {
			b.Run(tool+"/"+load.name, func(b *testing.B) {
				var flags string
				if tool == "rclone-tls" {
					flags = tlsFlags
				}
				proxies := []*testkit.Process{
					s.startProxy(b, flags, authority, ""),
					s.startProxy(b, flags, authority, "", ":8080", ":8081", "highwater fence proxy", "exec "+released+" fence proxy "+flags),
				}
				files := s.generate(b, "out", load.sizes())
				ports := []string{":8080", ":8081"}
				for b.Loop() {
					slices.Reverse(ports) // so that neither is always first
					for _, port := range ports {
						s.emptyBucket(b)
						s.run(b, "FENCING_TOKEN=1; "+strings.ReplaceAll(tools[tool], ":8080", port))
					}
				}
				s.wantObjects(b, files)
				b.ReportMetric(peakMiB(b, proxies[0]), "MiB")
				var used [2]time.Duration
				for i, proxy := range proxies {
					proxy.Signal(b, syscall.SIGTERM)
					proxy.Wait(b)
					used[i] = proxy.Cmd.ProcessState.UserTime() + proxy.Cmd.ProcessState.SystemTime()
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(used[1].Seconds(), "release-cpu-s")
				b.ReportMetric(used[0].Seconds()/used[1].Seconds(), "cpu-ratio")
			})
		}
	}
}
