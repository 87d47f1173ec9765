package compat

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// storedCluster is a stopped cluster, and what the release that wrote its data last responded.
type storedCluster struct {
	server    `json:"-"`
	Paths     []string
	Facts     facts
	LastToken string
}

// state returns the cluster's leases, sessions, sequences, history and stored responses.
func (c storedCluster) state() facts {
	f := readBack(c.server, c.Paths)
	f["cluster "+field(c.t, c.call("GET", "/v1/cluster", "", ""), ".cluster_id")] = true
	f["retries get "+nextOnce(c.server, "early")+" and "+nextOnce(c.server, "late")] = true
	return f
}

// loadCluster returns a cluster of this checkout, not started, on the directories that a release left when it was killed.
// The release has run between, if that is not nil, after the first half of its writes.
func loadCluster(t *testing.T, subject, commit string, config clustertest.Config, between func(server)) (c storedCluster) {
	config.TokenFloor = "1000" // with a fixed floor, only the stored counter can keep tokens increasing
	config.Dir = testbin.Stored(t, subject, commit, func(binary, dir string) {
		old := config
		old.Binary = binary
		if old.Nodes > 1 { // an election would leave the outcome of a write unknown
			old.Args = []string{"--raft-timeout", "3s"}
		}
		c := storedCluster{server: server{clustertest.Start(t, old), t}}
		c.Paths = populate(c.server, "early")
		if between != nil {
			between(c.server)
		}
		c.Paths = slices.Concat(c.Paths, populate(c.server, "late"))
		c.Facts, c.LastToken = c.state(), c.cli(binary, "acquire", "before")
		for i := range c.Size() {
			must(t, c.Kill(i))
			must(t, os.Rename(c.DataDir(i), filepath.Join(dir, filepath.Base(c.DataDir(i)))))
		}
		text, err := json.Marshal(c)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, "responses.json"), text, 0o600))
	})
	text, err := os.ReadFile(filepath.Join(config.Dir, "responses.json"))
	must(t, err)
	must(t, json.Unmarshal(text, &c))
	wantExamples(t, c.Facts, "/v1/leases?prefix=early .leases[2].metadata.job = 7", "retries get 1001 and 1001")
	c.server = server{clustertest.New(t, config), t}
	return c
}

func loadThreeNodes(t *testing.T, commit string) storedCluster {
	return loadCluster(t, "three-nodes", commit, clustertest.Config{Nodes: 3, LogStore: "wal"}, nil)
}

// wantIntact starts all nodes twice. The second start reads what the first has migrated.
func (c storedCluster) wantIntact() {
	for _, start := range []string{"first", "second"} {
		must(c.t, c.StartAll())
		c.AwaitReady(c.Others()...)
		c.awaitNewestLevel()
		wantKept(c.t, c.Facts, c.state())
		token := c.cli(testbin.Current(c.t), "acquire", start)
		wantAbove(c.t, token, c.LastToken)
		c.LastToken = token
		for i := range c.Size() {
			must(c.t, c.Kill(i))
		}
	}
}

func TestStoredDataDirectoryOfAReleaseOpensIntact(t *testing.T) {
	t.Parallel()
	testbin.Each(t, testbin.Releases, func(t *testing.T, commit string) {
		t.Run("wal", func(t *testing.T) {
			subject := "wal-" + commit // an archive of its own, because the log is large when unpacked
			loadCluster(t, subject, commit, clustertest.Config{Nodes: 1, LogStore: "wal"}, forceSnapshot).wantIntact()
		})
		if slices.Contains(testbin.Opened(t), commit) {
			t.Run("bolt", func(t *testing.T) { // both stores have the same snapshots
				loadCluster(t, "bolt", commit, clustertest.Config{Nodes: 1, LogStore: "bolt"}, nil).wantIntact()
			})
		}
	})
}

// This is the upgrade of a cluster that is too old to run beside this release.
func TestStoredClusterOfAReleaseStartsIntact(t *testing.T) {
	t.Parallel()
	testbin.Each(t, testbin.Opened(t), func(t *testing.T, commit string) { loadThreeNodes(t, commit).wantIntact() })
}

func TestStoredAuthFileOfAReleaseKeepsItsPermissions(t *testing.T) {
	t.Parallel()
	testbin.Each(t, testbin.Opened(t), func(t *testing.T, commit string) {
		var key struct {
			Key  string
			Line json.RawMessage
		}
		must(t, json.Unmarshal(testbin.StoredFile(t, "api-key", commit, func(binary string) []byte {
			return []byte(output(t, binary, "key", "new", "--json", "--name", "app", "--right", "lease:jobs/"))
		}), &key))
		file := filepath.Join(t.TempDir(), "keys")
		must(t, os.WriteFile(file, key.Line, 0o600))
		s := serve(t, testbin.Current(t), "--auth-file", file)
		c, err := client.New(client.Config{Endpoints: s.Endpoints(), APIKey: key.Key, RetryFor: testkit.Patience})
		must(t, err)
		defer c.Close()
		for resource, want := range map[string]error{"jobs/a": nil, "other": &lease.Error{Code: lease.CodeForbidden}} {
			if _, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: resource, Holder: "h"}); !errors.Is(err, want) {
				t.Errorf("Acquire(%q) returned %v, want %v", resource, err, want)
			}
		}
	})
}
