package main

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// documented checks that every metric in the docs exists, and that all follow the naming conventions.
func (s *secured) documented(t *testing.T) {
	testkit.Requires(t, "promtool")
	var metrics string
	for i := range s.Size() {
		_, said := s.ask(t, i, "prometheus", "GET /metrics", "")
		metrics += said
		check := exec.Command("promtool", "check", "metrics")
		check.Stdin = strings.NewReader(said)
		if out, err := check.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", nodeID(i), err, out)
		}
	}
	names := regexp.MustCompile(`highwater_\w*[a-zA-Z]`).FindAllString(testkit.Read(t, "docs/operate/observability.md"), -1)
	if len(names) < 20 {
		t.Errorf("the docs name %v", names)
	}
	for _, name := range names {
		if !strings.Contains(metrics, "# TYPE "+name) {
			t.Errorf("no node has %s", name)
		}
	}
}

// prometheus checks that a real server scrapes the nodes with the documented configuration, and has data for every
// panel of the dashboard.
func (s *secured) prometheus(t *testing.T) {
	testkit.Requires(t, "prometheus")
	dir, web := t.TempDir(), testkit.FreeAddr(t)
	config := strings.NewReplacer(
		"15s", "500ms", "alerts.yml", testkit.Path("docs/prometheus/alerts.yml"),
		"/etc/prometheus/highwater-ca.crt", filepath.Join(s.dir, "ca.crt"), "/etc/prometheus/highwater.key", filepath.Join(dir, "key"),
		"10.0.0.1:8400", s.Addr(0), "10.0.0.2:8400", s.Addr(1), "10.0.0.3:8400", s.Addr(2),
	).Replace(testkit.Read(t, "docs/prometheus/prometheus.yml"))
	must(t, errors.Join(os.WriteFile(filepath.Join(dir, "key"), []byte(s.keys["prometheus"]), 0o600), os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600)))
	startIn(t, dir, "prometheus", "--config.file=config.yml", "--storage.tsdb.path=data", "--web.listen-address="+web, "--log.level=warn")

	query := func(ctx context.Context, expr string) (series int, err error) {
		r, err := http.NewRequestWithContext(ctx, "GET", "http://"+web+"/api/v1/query?query="+url.QueryEscape(expr), nil)
		if err != nil {
			return 0, err
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return 0, err
		}
		defer resp.Body.Close()
		said, err := io.ReadAll(resp.Body)
		var answer struct {
			Data struct {
				Result []any `json:"result"`
			} `json:"data"`
		}
		if err != nil || resp.StatusCode != 200 || json.Unmarshal(said, &answer) != nil {
			return 0, fmt.Errorf("%s: %d %s, %v", expr, resp.StatusCode, said, err)
		}
		return len(answer.Data.Result), nil
	}
	var dashboard struct {
		Panels []struct {
			Title   string `json:"title"`
			Targets []struct {
				Expr string `json:"expr"`
			} `json:"targets"`
		} `json:"panels"`
	}
	must(t, json.Unmarshal([]byte(testkit.Read(t, "docs/prometheus/grafana.json")), &dashboard))
	if len(dashboard.Panels) == 0 {
		t.Fatal("docs/prometheus/grafana.json has no panels")
	}
	testkit.Eventually(t, "three nodes are read", func() error {
		if n, err := query(t.Context(), `up{job="highwater"} == 1`); err != nil || n != 3 {
			return fmt.Errorf("%d are, %v", n, err)
		}
		return nil
	})
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			expr := strings.NewReplacer("$job", "highwater", "$__rate_interval", "10s").Replace(target.Expr)
			testkit.Eventually(t, panel.Title+" has data: "+expr, func() error {
				n, err := query(t.Context(), expr)
				if err == nil && n == 0 {
					err = errors.New("it has none")
				}
				return err
			})
		}
	}
	if n, err := query(t.Context(), `ALERTS{alertstate="firing",alertname!="HighwaterElections"}`); err != nil || n != 0 {
		t.Errorf("%d alerts are raised for a cluster that is well, %v", n, err)
	}
}
