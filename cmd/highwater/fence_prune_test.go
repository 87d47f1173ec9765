package main

import (
	"database/sql"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/lease"
)

func TestPruneCommandNeedsToSeeEveryLease(t *testing.T) {
	fullSuiteOnly(t)
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	authFile, dbFile := filepath.Join(t.TempDir(), "keys"), filepath.Join(t.TempDir(), "db")
	var lines []byte
	newKey := func(name string, permissions ...string) string {
		secret, line, err := auth.New(name, permissions)
		check(err)
		text, err := json.Marshal(line)
		check(err)
		lines = append(append(lines, text...), '\n')
		return secret
	}
	worker, reader := newKey("worker", "lease:orders/", "read:orders/"), newKey("reader", "read:*")
	check(os.WriteFile(authFile, lines, 0o600))
	keys, err := auth.Open(authFile)
	check(err)
	peers, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	api, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	node, err := StartNode(t.Context(), cluster.Config{
		NodeID: "n1", DataDir: t.TempDir(), InitialCluster: "n1=" + peers.Addr().String(), ClusterListener: peers,
		RaftTimeout: cluster.MinRaftTimeout, Now: time.Now, Logger: hclog.NewNullLogger(),
	}, apiConfig{Listener: api, Keys: keys, Metrics: newRegistry(nil)})
	check(err)
	defer node.stop(false)
	endpoint := "http://" + api.Addr().String()
	t.Setenv("HIGHWATER_ENDPOINTS", endpoint)
	expect := func(succeeds bool, pattern string, args ...string) {
		t.Helper()
		var out strings.Builder
		code := run(t.Context(), append([]string{"fence"}, args...), &out, &out)
		if (code == exitDone) != succeeds || !regexp.MustCompile("(?s)"+pattern).MatchString(out.String()) {
			t.Errorf("%v: exit code %d, want %q in:\n%s", args, code, pattern, &out)
		}
	}

	db, err := sql.Open("sqlite", dbFile)
	check(err)
	defer db.Close()
	_, err = db.Exec("CREATE TABLE orders (id TEXT)")
	check(err)
	target := "sqlite:" + dbFile
	expect(true, "is guarded", "install", target, "--table=orders", "--resource=id")
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, APIKey: worker, RetryFor: time.Minute})
	check(err)
	defer c.Close()
	for _, name := range []string{"orders/1", "orders/2", "orders/3"} {
		held, err := c.Hold(t.Context(), lease.AcquireRequest{Resource: name, Holder: "w", Seal: fencesqlite.Guard(db)})
		check(err)
		held.Close()
	}

	t.Setenv("HIGHWATER_API_KEY", worker)
	expect(false, `read:\*, because`, "prune", target, "--older-than=0", "--only-cluster")
	t.Setenv("HIGHWATER_API_KEY", reader)
	expect(false, "--older-than: must not be negative", "prune", target, "--older-than=-1h")
	expect(false, "to be pruned", "prune", "file:"+t.TempDir())
	expect(false, "--lock-timeout: must be from 1ms", "prune", target, "--lock-timeout=0")
	expect(false, "--lock-timeout: must be from 1ms", "prune", target, "--lock-timeout=2d")
	expect(true, "nothing to remove", "prune", target)
	expect(true, "nothing to remove", "prune", target, "--older-than=7d", "--lock-timeout=5s")
	expect(true, "would remove 2 of 3 marks", "prune", target, "--older-than=0", "--dry-run")
	expect(true, `"dry_run":true,"marks":3,"prunable":2,"removed":0`,
		"prune", target, "--older-than=0", "--dry-run", "--json")
	expect(true, "removing marks: 2 of 2.*removed 2 of 3 marks", "prune", target, "--older-than=0")
	expect(true, "after a prune, a late holder claims", "verify", target, "--dev")
	expect(true, "marks: 1, the highest is 3; names without one start at 3", "status", target)
}
