package mysql_test

import (
	"context"
	"testing"

	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
)

func (d *database) probe() *mysql.Prober {
	d.t.Helper()
	p, err := mysql.Probe(context.Background(), d.server.Config(d.t, "root", d.name))
	testkit.Must(d.t, err)
	return p
}

// few limits a target to some paths, where the others would find nothing more.
type few struct {
	*mysql.Prober
	paths []string
}

func (f few) Paths() []string { return f.paths }

func TestCheckDoesNotBlockOtherWriters(t *testing.T) {
	d := guarded(t)
	s := d.session()
	s.ok(begin + d.enter(42, "A") + write)
	p := d.probe()
	for range 2 {
		if _, err := p.Read(t.Context(), "verify"); err != nil { // makes the table
			t.Error(err)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		p = d.probe()
	}
	p.Close()
	s.ok("COMMIT")
}
