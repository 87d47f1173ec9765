package scenarios

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func countEvents(registry prometheus.Registerer) func(client.Event) {
	events := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "highwater_client_events_total", Help: "Retries, failovers, late renewals and losses.",
	}, []string{"kind"})
	for _, kind := range []string{"retry", "failover", "late-renewal", "loss"} {
		events.WithLabelValues(kind)
	}
	registry.MustRegister(events)
	return func(e client.Event) { events.WithLabelValues(string(e.Kind)).Inc() }
}

func saveProgress(held *client.Held, save func(context.Context) error) error {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(held.Context()), held.Deadline())
	defer cancel()
	return save(ctx)
}

func TestPagesShowTheTestedGoRecipes(t *testing.T) {
	source := testkit.Read(t, "test/clients/scenarios/gorecipes_test.go") + testkit.Read(t, "test/clients/scenarios/recipes_test.go")
	for page, names := range map[string][]string{
		"docs/develop/go-client.md":  {"countEvents", "saveProgress"},
		"docs/develop/pools.md":      {"holdForReading", "holdForWriting"},
		"docs/develop/scheduling.md": {"reportOnce"},
	} {
		for _, name := range names {
			recipe := regexp.MustCompile(`(?s)func ` + name + `\(.*?\n}\n`).FindString(source)
			if recipe == "" || !strings.Contains(testkit.Read(t, page), recipe) {
				t.Errorf("%s differs from %s", name, page)
			}
		}
	}
}

func TestGoListenerFeedsPrometheus(t *testing.T) {
	proxy := httptest.NewServer(http.NotFoundHandler())
	defer proxy.Close()
	registry, counted := prometheus.NewRegistry(), make(chan struct{})
	count := countEvents(registry)
	c, err := client.New(client.Config{
		Endpoints: []string{proxy.URL, proxy.URL + "/other"}, RetryFor: 1, // one attempt at each
		Listener: func(e client.Event) { count(e); close(counted) },
	})
	must(t, err)
	defer c.Close()
	_, _ = c.Get(t.Context(), "a")
	<-counted
	families, err := registry.Gather()
	must(t, err)
	got := map[string]float64{}
	for _, m := range families[0].Metric {
		got[m.Label[0].GetValue()] = m.Counter.GetValue()
	}
	if want := (map[string]float64{"retry": 1, "failover": 0, "late-renewal": 0, "loss": 0}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestGoWorkerSavesAfterItIsAskedToShutDown(t *testing.T) {
	t.Parallel()
	ctx, shutDown := context.WithCancel(t.Context())
	defer shutDown()
	file := filepath.Join(t.TempDir(), "progress.db")
	must(t, os.WriteFile(file, nil, 0o600))
	db, err := sqlite.Open(file)
	must(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE TABLE progress (id integer PRIMARY KEY)")
	must(t, err)
	_, err = sqlite.Install(ctx, db, sqlite.InstallOptions{Table: "progress", Resource: "'job'"})
	must(t, err)
	save := func(ctx context.Context) error {
		return fencesqlite.InTx(ctx, db, func(tx *sql.Tx) error {
			_, err := tx.Exec("INSERT INTO progress DEFAULT VALUES")
			return err
		})
	}
	c := clienttest.New(t)
	held, err := c.Hold(ctx, lease.AcquireRequest{Resource: "job", Holder: "A", TTL: time.Hour})
	must(t, err)
	shutDown()
	must(t, saveProgress(held, save))
	must(t, save(clienttest.TakeOver(t, c, "job").Context()))
	if err := saveProgress(held, save); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("a save after a takeover returned %v, want it fenced", err)
	}
}
