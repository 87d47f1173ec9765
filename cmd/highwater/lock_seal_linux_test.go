package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/files"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// guardedDir installs a file guard in the subdirectory d.
func (c *lockCase) guardedDir() *files.Dir {
	path := filepath.Join(c.dir, "d")
	c.must(files.Install(path))
	d, err := files.Open(path)
	c.must(err)
	return d
}

// stallWriter keeps a write with an old token open until finish is called.
func (c *lockCase) stallWriter(d *files.Dir) (finish func()) {
	entered, resume, done := make(chan struct{}), make(chan struct{}), make(chan error)
	ctx := fence.WithToken(c.Context(), fence.Token{Resource: c.name, Number: 1})
	go func() {
		done <- d.Update(ctx, c.name, func(f *files.File) error {
			close(entered)
			<-resume
			return f.Replace(strings.NewReader("105\n"))
		})
	}()
	<-entered
	return func() {
		close(resume)
		c.must(<-done)
	}
}

// awaitTokenAbove waits for a grant that is newer than a token.
func (c *lockCase) awaitTokenAbove(token lease.Token) (next lease.Token) {
	testkit.Until(c, "the lease is granted", func() bool {
		current, _ := c.client.Get(c.Context(), c.name)
		next = current.Token
		return next > token
	})
	return next
}

func testLockSeals(t *testing.T, endpoint string) {
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"every target before the job starts": func(c *lockCase) {
			c.guardedDir()
			db, err := sql.Open("sqlite", filepath.Join(c.dir, "a,b.db"))
			c.must(err)
			_, err = db.Exec("CREATE TABLE invoices (id TEXT PRIMARY KEY)")
			c.must(err)
			c.must(db.Close())
			c.write("job", `for target in file:d sqlite:a,b.db; do
				highwater fence status $target --resource $NAME/0 | grep -q "^mark: *$FENCING_TOKEN$" || exit 9
			done`)
			c.exits(c.sh(`highwater fence install sqlite:a,b.db --table invoices --resource id &&
				highwater lock $NAME --limit 3 --seal file:d --seal sqlite:a,b.db -- sh job`), 0)
		},
		"again if the lease ends meanwhile": func(c *lockCase) {
			finish := c.stallWriter(c.guardedDir())
			p := c.sh(shortLock + "--wait 1h --seal file:d -c 'echo $FENCING_TOKEN $(cat d/data/$NAME) >>result'")
			first := c.awaitTokenAbove(0)
			c.revoke()
			second := c.awaitTokenAbove(first)
			finish()
			c.exits(p, 0)
			c.matches("result", "^"+second.String()+" 105\n$")
		},
		"again if its successor sealed first": func(c *lockCase) {
			finish := c.stallWriter(c.guardedDir())
			p := c.sh("exec highwater lock $NAME --ttl 1h --wait 1h --seal file:d -c 'exit 7'")
			c.awaitTokenAbove(0)
			testkit.Pause(c.T, p.Cmd.Process.Pid)
			finish()
			c.revoke()
			c.exits(c.sh("highwater lock $NAME --wait 1m --seal file:d true"), 0)
			p.Signal(c.T, syscall.SIGCONT)
			c.exits(p, 7)
		},
		"or reports a lease that ended without a wait": func(c *lockCase) {
			defer c.stallWriter(c.guardedDir())()
			p := c.sh(shortLock + "--quiet --seal file:d touch started 2>errors")
			c.awaitTokenAbove(0)
			c.revoke()
			c.exits(p, exitNoLeader)
			c.matches("errors", "the lease ended before it could be used")
		},
		"until a signal arrives": func(c *lockCase) {
			defer c.stallWriter(c.guardedDir())()
			// The signal can overtake the grant's response, and only a wait is then withdrawn.
			p := c.sh("exec highwater lock $NAME --ttl 1h --wait 1h --seal file:d true")
			c.awaitTokenAbove(0)
			p.Signal(c.T, syscall.SIGTERM)
			c.exits(p, exitFailed)
			c.acquire(0)
		},
		"but not below a mark of another cluster": func(c *lockCase) {
			_, err := c.guardedDir().Raise(c.Context(), c.name, lease.MaxToken)
			c.must(err)
			c.exits(c.sh("highwater lock $NAME --ttl 1h --wait 1h --seal file:d true 2>errors"), exitFailed)
			c.matches("errors", `cannot seal NAME: file:d: .*stale.*\nhint: .*fence status file:d.*highwater dev`)
			c.acquire(0)
		},
	})
}

func testLockWaits(t *testing.T, endpoint string) {
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"after it was paused for its whole turn": func(c *lockCase) {
			first := c.acquire(0)
			p := c.sh(shortLock + "--wait 1h -c 'echo $FENCING_TOKEN >>result'")
			c.awaitWaiter()
			testkit.Pause(c.T, p.Cmd.Process.Pid)
			c.must(c.client.Release(c.Context(), lease.ReleaseRequest{Resource: c.name, Token: first.Token}))
			testkit.Until(c, "the paused waiter has lost its turn", func() bool {
				waiters, err := c.client.Queue(c.Context(), c.name)
				return err == nil && len(waiters) == 0 && !c.held()
			})
			p.Signal(c.T, syscall.SIGCONT)
			c.exits(p, 0)
			c.matches("result", `^\d+\n$`)
		},
		"not at all in the documented crontab line": func(c *lockCase) {
			crontab := testkit.BlockWith(c, "docs/develop/cron.md", "crontab", "highwater lock")
			line := regexp.MustCompile(`(?m)^\S+ \* \* \* \* (highwater lock .* -- )\S+$`).FindStringSubmatch(crontab)
			cron := line[1] + "echo ran >>mail 2>&1"
			c.exits(c.sh(cron), 0)
			c.exits(c.sh(cron), exitHeld)
			c.matches("mail", `^ran\n$`)
		},
	})
}

func TestLockQueuesAgainIfItStallsBeforeTheJobStarts(t *testing.T) {
	c := newLockCase(t, startSingle(t))
	defer func() { lockGranted = func(*client.Held) {} }()
	lockGranted = func(held *client.Held) {
		lockGranted = func(*client.Held) {}
		c.revoke()
		<-held.Context().Done()
	}
	var stderr strings.Builder
	args := []string{"lock", c.name, "--endpoints", c.endpoint, "--ttl", "4s", "--wait", "1h", "--", "sh", "-c", "exit 7"}
	if code := run(t.Context(), args, io.Discard, &stderr); code != 7 {
		t.Errorf("code %d: %s", code, &stderr)
	}
}

func TestFailedSealRunsNothingAndHidesThePassword(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			conn.Close()
		}
	}()
	started := filepath.Join(t.TempDir(), "started")
	for _, c := range []struct {
		target, named string
		code          int
	}{
		{"postgres://app:hunter2@ADDR/shop", "postgres://app@ADDR/shop", exitFailed},
		{"postgres://ADDR/shop?password=a@hunter2", "postgres://ADDR/shop", exitFailed},
		{"mysql://app:hunter2@ADDR/shop", "mysql://app@ADDR/shop", exitFailed},
		{"redis://:hunter2@ADDR", "redis://@ADDR", exitFailed},
		{strings.Replace(service(t).URL, "//", "//app:hunter2@", 1), "http://app@127", exitFailed},
		{"file:" + t.TempDir(), "has no guard", exitFailed},
		{"sqlite:missing.db", "sqlite:missing.db", exitFailed},
		{"postgres://app:1/hunter2@ADDR/shop", "postgres://app@ADDR/shop", exitUsage},
		{"mysql://app:a?hunter2@ADDR/shop", "mysql://app@ADDR/shop", exitUsage},
		{"mysql:app:hunter2@tcp(ADDR)/shop", "mysql:", exitUsage},
		{"redis://app:hunter2%@ADDR", "redis://app@ADDR", exitUsage},
		{"http://app:hunter2@ADDR/path", "without a path", exitUsage},
		{"oracle://app:hunter2@ADDR", "--seal: must be postgres://", exitUsage},
	} {
		fill := strings.NewReplacer("ADDR", listener.Addr().String()).Replace
		t.Setenv("HIGHWATER_SEAL", fill(c.target))
		var g grantor
		code, stderr := g.run(t.Context(), t, "lock", "a/b", "--quiet", "--", "touch", started)
		if code != c.code || !strings.Contains(stderr, fill(c.named)) || strings.Contains(stderr, "hunter2") {
			t.Errorf("%s: code %d: %s", c.target, code, stderr)
		}
		if acquired := g.acquires.Load() > 0; acquired != (c.code == exitFailed) || acquired != (g.releases.Load() > 0) {
			t.Errorf("%s: %d acquires, %d releases", c.target, g.acquires.Load(), g.releases.Load())
		}
	}
	if _, err := os.Stat(started); err == nil {
		t.Error("the job ran")
	}
}

func TestSealLetsTheJobChooseItsHolderName(t *testing.T) {
	path := t.TempDir()
	must(t, files.Install(path))
	if code, stderr := new(grantor).run(t.Context(), t, "lock", "a/b", "--seal", "file:"+path, "--", "true"); code != 0 {
		t.Fatalf("code %d: %s", code, stderr)
	}
	d, err := files.Open(path)
	must(t, err)
	write := func(token int64) error {
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: "a/b", Number: token, Holder: "worker-7"})
		return d.Update(ctx, "a/b", func(f *files.File) error { return f.Replace(strings.NewReader("1")) })
	}
	if older, own := write(41), write(42); !errors.Is(older, fence.ErrFenced) || own != nil {
		t.Errorf("an older token got %v, want it fenced; the job's got %v", older, own)
	}
}

func TestSealRetriesABusyGuardUntilItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for busyFor, want := range map[time.Duration]string{time.Second: "<nil>", time.Hour: "gave up after 30s: an older write"} {
			free := time.Now().Add(busyFor)
			err := sealAll(t.Context(), []sealTarget{{present: func(context.Context) error {
				if time.Now().Before(free) {
					return fence.ErrBusy
				}
				return nil
			}}}, minSealWait, func(note string) { t.Errorf("printed %q, want no note", note) })
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("busy for %v: %v", busyFor, err)
			}
		}
	})
}

func TestSealOutlastsAQuarantineWhileOtherGuardsKeepTheirLimit(t *testing.T) {
	quarantine := fmt.Errorf("%w: %w", fence.ErrBusy, &lease.Error{Code: lease.CodeDraining, Detail: "in quarantine"})
	for _, c := range []struct {
		limit, proxyFree, otherFree, ends time.Duration
		want                              string
	}{
		{minSealWait, 2 * time.Minute, 140 * time.Second, 140 * time.Second, "<nil>"},
		{minSealWait, time.Hour, 0, 150 * time.Second, "gave up after 2m30s"},
		{minSealWait, time.Minute, time.Hour, 90 * time.Second, "gave up after 30s"},
		{5 * time.Minute, time.Hour, 0, 5 * time.Minute, "gave up after 5m0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			busy := func(until time.Duration, err error) sealTarget {
				return sealTarget{present: func(context.Context) error {
					if time.Since(began) < until {
						return err
					}
					return nil
				}}
			}
			var notes []string
			err := sealAll(t.Context(), []sealTarget{busy(c.proxyFree, quarantine), busy(c.otherFree, fence.ErrBusy)},
				c.limit, func(note string) { notes = append(notes, note) })
			if took := time.Since(began); !strings.Contains(fmt.Sprint(err), c.want) || took != c.ends {
				t.Errorf("sealAll returned %v after %v, want %s after %v", err, took, c.want, c.ends)
			}
			if len(notes) != 1 || !strings.HasSuffix(notes[0], ": in quarantine") {
				t.Errorf("sealAll printed %q, want the reason once", notes)
			}
		})
	}
}
