package scenarios

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

const (
	poolsPage      = "docs/develop/pools.md"
	schedulingPage = "docs/develop/scheduling.md"
)

// exampleCommands returns a command for each of the page's Python and TypeScript examples that contains word.
// The jobs that they call print "ran", followed by the slot if they are given one.
func exampleCommands(t *testing.T, page, word string) map[string][]string {
	testkit.Requires(t, python)
	script := nodeScript(t, t.Name()+".js")
	must(t, os.WriteFile(script, []byte(`import { Client, LeaseHeld } from "highwater";
const client = new Client({ timeoutMs: 60000 });
const report = () => console.log("ran"), exportPartition = (slot) => console.log("ran " + slot);
`+testkit.BlockWith(t, page, "ts", word)), 0o600))
	return map[string][]string{
		"typescript": {"node", script},
		"python": {python, "-c", `import highwater
client = highwater.Client(timeout=60)
report, export_partition = lambda _: print("ran"), lambda slot: print("ran", slot)
` + testkit.BlockWith(t, page, "python", word) + `if "report_once" in dir(): report_once()`},
	}
}

func TestPoolExamplesTakeTheLowestFreeSlot(t *testing.T) {
	t.Parallel()
	commands := exampleCommands(t, poolsPage, "exports")
	bin := t.TempDir()
	// Written by another process, because a concurrent fork would keep our descriptor open and the file busy.
	run(t, nil, "sh", "-c", `printf '#!/bin/sh\necho ran "$@"\n' >"$0"; chmod +x "$0"`, bin+"/export-partition")
	commands["shell"] = []string{"sh", "-c", `PATH=$0:$PATH; ` + testkit.BlockWith(t, poolsPage, "sh", "exports"), bin}
	c := startCluster(t, 1)
	c.take("exports/0", lease.MaxTTL)
	for language, args := range commands {
		if out := run(t, []string{c.via(0)}, args...); out != "ran 1\n" {
			t.Errorf("the %s example printed %q, want ran 1", language, out)
		}
	}
}

func TestScheduledJobRunsOncePerPeriod(t *testing.T) {
	t.Parallel()
	commands := exampleCommands(t, schedulingPage, "cron/report")
	c := startCluster(t, 1)
	hosts := map[string]func() (string, error){
		"go": func() (out string, err error) {
			err = reportOnce(t.Context(), c.admin, "host", func(context.Context) error { out = "ran\n"; return nil })
			return out, err
		},
	}
	for language, args := range commands {
		hosts[language] = func() (string, error) {
			out, err := command(t, []string{c.via(0)}, args...).Output()
			return string(out), err
		}
	}
	for language, host := range hosts {
		var outputs [3]string
		var failures [3]error
		var punctual sync.WaitGroup
		for i := range 2 {
			punctual.Go(func() { outputs[i], failures[i] = host() })
		}
		punctual.Wait()
		outputs[2], failures[2] = host() // starts after the job has finished
		if err := errors.Join(failures[:]...); err != nil || strings.Join(outputs[:], "") != "ran\n" {
			t.Fatalf("three hosts in %s printed %q and failed with %v, want one run", language, outputs, err)
		}
		c.revoke("cron/report") // begins the next period
	}
}

func TestNeitherReadersNorWritersStarve(t *testing.T) {
	t.Parallel()
	c := &cluster{t: t, admin: clienttest.New(t)}
	type holdFunc = func(context.Context, *client.Client, string, fence.Sealer) (*client.Held, error)
	granted := make(chan *client.Held, 5)
	start := func(hold holdFunc, holder string) {
		go func() {
			held, err := hold(t.Context(), c.admin, holder, nil)
			if err != nil && t.Context().Err() == nil {
				t.Error(err)
			}
			granted <- held
		}()
	}
	enqueue := func(hold holdFunc, holder, queue string, position int) {
		start(hold, holder)
		c.awaitWaiters(queue, position)
	}
	// next waits for holders that work at the same time, and whose names all begin with prefix.
	next := func(count int, prefix string) (all []*client.Held) {
		for range count {
			held := <-granted
			if held == nil || !strings.HasPrefix(held.Lease().Holder, prefix) {
				t.Fatalf("granted %+v, want %s", held, prefix)
			}
			all = append(all, held)
		}
		return all
	}
	finish := func(all []*client.Held) {
		for _, held := range all {
			if len(granted) > 0 {
				t.Fatalf("another lease was granted during that of %s", held.Lease().Holder)
			}
			must(t, held.Close())
		}
	}

	start(holdForReading, "early reader")
	start(holdForReading, "early reader")
	early := next(2, "early reader")
	enqueue(holdForWriting, "first writer", "catalog/writer", 1)
	enqueue(holdForReading, "late reader", "catalog", 1) // although slots are free
	enqueue(holdForReading, "late reader", "catalog", 2)
	enqueue(holdForWriting, "second writer", "catalog/writer", 2)
	finish(early)
	finish(next(1, "first writer"))
	finish(next(2, "late reader"))
	finish(next(1, "second writer"))
}

// Each step checks a row of the page's table.
func TestWhatAGuardFencesForReadersAndWriters(t *testing.T) {
	t.Parallel()
	c, ctx := clienttest.New(t), t.Context()
	file := filepath.Join(t.TempDir(), "catalog.db")
	must(t, os.WriteFile(file, nil, 0o600))
	db, err := sqlite.Open(file)
	must(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE TABLE catalog (id integer PRIMARY KEY)")
	must(t, err)
	_, err = sqlite.Install(ctx, db, sqlite.InstallOptions{Table: "catalog", Resource: "'catalog/writer'"})
	must(t, err)

	// stalled returns the context of a holder that does not know that its lease has ended.
	stalled := func(held *client.Held, err error) context.Context {
		must(t, err)
		must(t, held.Close())
		return context.WithoutCancel(held.Context())
	}
	const read, write = "SELECT count(*) FROM catalog", "INSERT INTO catalog DEFAULT VALUES"
	fenced := func(ctx context.Context, statement string) error {
		return fencesqlite.InTx(ctx, db, func(tx *sql.Tx) error {
			_, err := tx.Exec(statement)
			return err
		})
	}
	want := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}

	guard := fencesqlite.Guard(db)
	writer := stalled(holdForWriting(ctx, c, "writer", guard))
	stalled(holdForReading(ctx, c, "reader", nil))
	want("a late write after a reader that does not seal", fenced(writer, write), nil)
	reader := stalled(holdForReading(ctx, c, "reader", guard))
	want("a late write after a reader has sealed", fenced(writer, write), fence.ErrFenced)
	if fenced(reader, write) == nil {
		t.Error("a reader wrote to the table")
	}

	second, third := stalled(holdForWriting(ctx, c, "second", nil)), stalled(holdForWriting(ctx, c, "third", nil))
	must(t, fenced(third, write))
	want("a late write after the next writer's", fenced(second, write), fence.ErrFenced)
	want("a late fenced read", fenced(reader, read), fence.ErrFenced)
	_, err = db.ExecContext(reader, read)
	want("a late ordinary read", err, nil)
}
