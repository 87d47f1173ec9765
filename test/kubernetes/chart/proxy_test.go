//go:build kubernetes

package chart

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/kubernetes/chart/nodes"
)

const proxyPage = "docs/operate/proxy.md"

func TestProxyManifestRejectsLateWritesAcrossPods(t *testing.T) {
	c := install(t, options{})
	store := c.startStore(t, "the-secret")
	manifest := edit(t, testkit.Read(t, "docs/deploy/proxy.yaml"), "https://store:9000", store+"\n            - --quarantine=2s")
	must(t, os.WriteFile(filepath.Join(c.home, "proxy.yaml"), []byte(manifest), 0o644))
	c.sh(t, "cd; echo the-secret > proxy-secret\n"+testkit.BlockWith(t, proxyPage, "sh", "kubectl apply"))

	proxy := "fence-proxy:8080"
	acquire := func(t *testing.T, resource string) string {
		return strings.TrimSpace(testkit.Run(t, c.highwater("acquire", resource, "--ttl=1h")))
	}
	stale := acquire(t, "exports/daily")
	wantWrite(t, proxy, store, stale, http.StatusOK)
	testkit.Run(t, c.highwater("release", "exports/daily", "--token="+stale))
	holder := acquire(t, "exports/daily")
	wantWrite(t, proxy, store, holder, http.StatusOK)

	// follow runs the command in a row of the page's table.
	follow := func(t *testing.T, row string) string {
		command := regexp.MustCompile(`\| ` + row + ".*`(kubectl .*?)`").FindStringSubmatch(testkit.Read(t, proxyPage))
		if command == nil {
			t.Fatalf("%s has no command to %q", proxyPage, row)
		}
		return c.sh(t, "cd; "+command[1])
	}
	replacePod := func(t *testing.T, row string) {
		old := c.pods(t)["fence-proxy-0"].UID
		follow(t, row)
		testkit.Within(t, patience, "the next pod", func() error {
			if pod := c.pods(t)["fence-proxy-0"]; !ready(pod) || pod.UID == old {
				return fmt.Errorf("pod %s has no ready successor", old)
			}
			return nil
		})
	}
	wantMark := func(t *testing.T, want string) {
		if got := c.sh(t, "kubectl exec fence-proxy-0 -- highwater fence floor http://127.0.0.1:8080 2> /dev/null"); got != want {
			t.Fatalf("the highest mark is %s, want %s", got, want)
		}
	}

	// The remount also makes the state directory writable by the pod's fsGroup.
	step(t, "RestartKeepsTheMarksOnAVolumeWithMode0777", func(t *testing.T) {
		must(t, os.Chmod(c.volume(t, "data-fence-proxy-0"), 0o777))
		replacePod(t, "Restart")
		wantMark(t, holder)
		wantWrite(t, proxy, store, holder, http.StatusOK)
		if !strings.Contains(follow(t, "Read the log"), "guarding") {
			t.Fatal("the log does not show the start")
		}
	})
	step(t, "LostVolumeAdmitsOnlyTheHolder", func(t *testing.T) {
		replacePod(t, "Replace a lost volume")
		wantMark(t, "0")
		wantWrite(t, proxy, store, stale, http.StatusPreconditionFailed)
		wantWrite(t, proxy, store, holder, http.StatusOK)
	})
	step(t, "ChangedRuleAdmitsOnlyTheNewName", func(t *testing.T) {
		c.sh(t, "sed -i 's|=> exports/|&renamed/|' ~/proxy.yaml")
		replacePod(t, "Change a rule")
		wantWrite(t, proxy, store, holder, http.StatusPreconditionFailed)
		wantWrite(t, proxy, store, acquire(t, "exports/renamed/daily"), http.StatusOK)
	})
}

// startStore returns the URL of a service that pods can reach, and that requires the proxy's secret.
func (c *cluster) startStore(t *testing.T, secret string) string {
	listener, err := net.Listen("tcp", nodes.Gateway+":0")
	must(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Referer() != secret {
			w.WriteHeader(http.StatusForbidden)
		}
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return "http://" + listener.Addr().String()
}

// wantWrite checks the status of a write through the proxy. Like a job, it retries a broken connection and a 503.
func wantWrite(t *testing.T, proxy, store, token string, want int) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{
		Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: proxy, User: url.UserPassword("fence", token)}), DisableKeepAlives: true,
	}}
	var got int
	testkit.Within(t, patience, "the proxy's decision", func() error {
		response, err := client.Post(store+"/exports/daily/report", "text/plain", nil)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		got = response.StatusCode
		if got == http.StatusServiceUnavailable {
			return fmt.Errorf("got %s", response.Status)
		}
		return nil
	})
	if got != want {
		t.Fatalf("a write with the token %s got %d, want %d", token, got, want)
	}
}
