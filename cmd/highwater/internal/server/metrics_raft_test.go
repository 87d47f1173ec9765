package server

import (
	"net/http/httptest"
	"strings"
	"testing"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func TestRaftMetricNamesAndUnits(t *testing.T) {
	sink, registry := &raftSink{series: map[string]raftSeries{}}, prometheus.NewRegistry()
	registry.MustRegister(sink)
	source, err := metrics.New(&metrics.Config{FilterDefault: true}, sink)
	must(t, err)
	source.AddSample([]string{"raft", "leader", "dispatchLog"}, 250)
	source.AddSample([]string{"raft", "boltdb", "logsPerBatch"}, 7)
	source.SetGauge([]string{"raft", "leader", "oldestLogAge"}, 3000)
	for _, kind := range []string{"a", "b", "a"} {
		source.IncrCounterWithLabels([]string{"raft", "pre-vote"}, 1, []metrics.Label{{Name: "rpcType", Value: kind}})
	}
	page := httptest.NewRecorder()
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
	for _, want := range []string{
		`leader_dispatch_log_seconds_sum 0.25`,
		`boltdb_logs_per_batch_sum 7`,
		`leader_oldest_log_age_seconds 3`,
		`pre_vote_total{rpc_type="a"} 2`,
		`pre_vote_total{rpc_type="b"} 1`,
	} {
		if !strings.Contains(page.Body.String(), "\nhighwater_raft_"+want+"\n") {
			t.Errorf("%s is missing from:\n%s", want, page.Body)
		}
	}
}
