package buckets

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/textfile"
)

// The cases share a site, which takes longer to set up than they do to run.
func TestSuccessor(t *testing.T) {
	s := newGuardedSite(t)
	t.Run("keeps its prefix after the marks are lost", func(t *testing.T) { testLostMarks(t, s) })
	t.Run("does not wait for a frozen upload", func(t *testing.T) { testTakeover(t, s, "rclone", syscall.SIGSTOP) })
}

// uploaders copy the directory old so slowly that a signal finds them within an upload. They make one attempt.
var uploaders = map[string]string{
	"rclone": "rclone --s3-endpoint http://store:9000 --s3-no-check-bucket --ca-cert proxy-certs/ca.crt --bwlimit 2M " +
		"--retries 1 --low-level-retries 1 sync old store:exports/daily",
	"aws": "env AWS_CONFIG_FILE=slow-aws AWS_MAX_ATTEMPTS=1 aws --endpoint-url http://store:9000 s3 sync old s3://exports/daily/",
}

func (s *site) prepareUploaders(t testing.TB, sizes map[string]int) {
	s.write(t, "slow-aws", []byte("[default]\ns3 =\n  max_bandwidth = 2MB/s\n"))
	s.generate(t, "old", sizes)
}

// processFigure returns a number from a file that Linux keeps about a process.
func processFigure(t testing.TB, p *testkit.Process, file, name string) (figure float64) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.Cmd.Process.Pid, file))
	must(t, err)
	_, rest, _ := strings.Cut(string(text), name)
	_, err = fmt.Sscan(rest, &figure)
	must(t, err)
	return figure
}

func bytesRead(t testing.TB, p *testkit.Process) float64 { return processFigure(t, p, "io", "rchar:") }

// proxyStatus is for a proxy with the page's TLS.
func (s *site) proxyStatus(t testing.TB) fencehttp.Status {
	roots, err := textfile.CertPool(s.dir + "/proxy-certs/ca.crt")
	must(t, err)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	status, err := fencehttp.Remote{URL: "https://proxy:8080", HTTP: client}.Status(t.Context())
	must(t, err)
	return status
}

// testTakeover interrupts a tool in mid-upload. The proxy's quarantine would outlast the test.
func testTakeover(t *testing.T, s *site, tool string, signal syscall.Signal) {
	s.emptyBucket(t)
	proxy := s.startProxy(t, "--quarantine 1h "+tlsFlags, authority, "")
	s.prepareUploaders(t, map[string]int{"report": 60 << 20})
	current := s.generate(t, "out", map[string]int{"report": 100 << 10})
	before := bytesRead(t, proxy)
	old := s.start(t, "http_proxy=https://fence:1@proxy:8080 exec "+uploaders[tool])
	old.Await(t, "an upload to be under way", func() bool { return bytesRead(t, proxy) > before+1<<20 })
	if signal == syscall.SIGSTOP {
		testkit.Pause(t, old.Cmd.Process.Pid)
	} else {
		old.Signal(t, signal)
	}
	s.run(t, "highwater lock exports/daily --tls-ca proxy-certs/ca.crt --fence-proxy https://proxy:8080 -- "+
		"rclone --s3-endpoint http://store:9000 --s3-no-check-bucket --ca-cert proxy-certs/ca.crt sync out store:exports/daily")
	if limits := s.proxyStatus(t).LimitsReached; limits["cut_upload"] == 0 || limits["quarantine"] > 0 {
		t.Errorf("the proxy has reached the limits %v, want a cut and no quarantine", limits)
	}
	if signal == syscall.SIGSTOP {
		old.Signal(t, syscall.SIGCONT)
	}
	if code := old.Wait(t); code == 0 {
		t.Errorf("the old holder's tool exited with 0, want a failure")
	}
	s.wantObjects(t, current)
}

func testLostMarks(t *testing.T, s *site) {
	proxy := s.startProxy(t, "")
	under := func(name string) string { // a company's proxy must affect neither the seal nor the tool
		return "HTTP_PROXY=http://127.0.0.1:1 highwater lock " + name + " --fence-proxy http://proxy:8080 -- "
	}
	s.generate(t, "out", map[string]int{"report": 10, "a&b'c": 10})
	s.run(t, testkit.BlockWith(t, page, "sh", "s3 sync"))
	old := "HTTP_PROXY=" + s.run(t, under("exports/daily")+"printenv HTTP_PROXY") + " "

	current := s.generate(t, "new", map[string]int{"report": 100 << 10})
	mirror := under("exports/daily") + "mc mirror --overwrite --remove new job/exports/daily"
	s.run(t, mirror)
	if left := s.run(t, "mc ls admin/exports/daily/"); strings.Contains(left, "a&b") {
		t.Errorf("the successor's bulk delete left %s, want only the report", left)
	}

	proxy.Signal(t, syscall.SIGKILL)
	proxy.Wait(t)
	proxy = s.startProxy(t, "")
	for i, write := range []string{
		old + "mc cp out/report job/exports/daily/report",
		// Without its lease's name, only the cluster can tell that a token is for another one.
		`highwater lock exports -- sh -c 'HTTP_PROXY=http://fence:$FENCING_TOKEN@proxy:8080 mc cp out/report job/exports/daily/report'`,
		under("exports/weekly") + "mc rm --recursive --force job/exports/daily/",
	} {
		s.fails(t, "ERROR", write)
		proxy.AwaitOutput(t, "needs the lease exports/daily", i+1)
	}
	s.fails(t, "no rule of the proxy produces the lease exports", under("exports")+"true")
	s.wantObjects(t, current)

	current = s.generate(t, "new", map[string]int{"report": 20})
	s.run(t, mirror)
	s.wantObjects(t, current)
}
