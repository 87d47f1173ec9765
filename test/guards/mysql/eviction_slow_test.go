//go:build slow

package mysql_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/test/internal/mytest"
)

// Maintenance announces nothing, so the server's own list of waits must name it.
func TestStatusNamesBlockerThatCannotBeEvicted(t *testing.T) {
	t.Parallel()
	d := unguardedOn(t, mytest.Start(t))
	o := d.options("invoices", "id")
	o.LockTimeout, o.Maintainers = long, []string{d.app + "@localhost"}
	d.install(o)
	maintainer := d.as(d.app)
	maintainer.ok(begin + "CALL fence.maintenance('test'); " + d.enter(41, "A"))
	id := maintainer.id()
	done := d.as(d.app).waits(begin + d.takeOver(42, "A") + "COMMIT")
	d.status(func(s mysql.State) bool {
		return slices.ContainsFunc(s.Blockers, func(b fence.Blocker) bool { return b.Session == id })
	})
	maintainer.ok("COMMIT")
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestNoEvictLeavesTheBlockerToAnOperator(t *testing.T) {
	t.Parallel()
	d := unguardedOn(t, mytest.Start(t))
	o := d.options("invoices", "id")
	o.LockTimeout, o.NoEvict = time.Second, true
	d.install(o)
	other := d.options("plain", "id")
	other.LockTimeout = time.Second
	d.install(other)
	stalled, prepared := d.as(d.app), d.as(d.app)
	stalled.ok(begin + d.enter(41, "A") + write)
	prepared.ok("XA START 'pay', 'b'; " + d.enter(41, "B") + "XA END 'pay', 'b'; XA PREPARE 'pay', 'b'")
	prepared.conn.Close()
	kill := "KILL " + stalled.id() + ";"

	next := fence.WithToken(t.Context(), fence.Token{Resource: d.name + "/A", Number: 42},
		fence.Token{Resource: d.name + "/B", Number: 42})
	app := d.server.Open(t, d.app, d.name)
	if busy, ok := errors.AsType[*fence.BusyError](fencemysql.Seal(next, app)); !ok || busy.Resource != d.name+"/A" {
		t.Errorf("busy error %v", busy)
	}
	if _, err := mysql.Raise(t.Context(), d.root, d.name+"/A", 42); !errors.Is(err, fence.ErrBusy) ||
		!strings.Contains(hint.Of(err), kill) {
		t.Errorf("raise: %v, hint %q", err, hint.Of(err))
	}
	s := d.status(func(s mysql.State) bool { return len(s.Blockers) == 2 })
	if b := s.Blockers[0]; s.Evict || s.Evictions != 0 || b.End != kill || b.Role != d.app {
		t.Errorf("status %+v", s)
	}
	d.exec(s.Blockers[0].End + s.Blockers[1].End)
	if err := fencemysql.Seal(next, app); err != nil {
		t.Error(err)
	}
	o.NoEvict = false
	if !d.install(o).Evict {
		t.Error("eviction stays off")
	}
}
