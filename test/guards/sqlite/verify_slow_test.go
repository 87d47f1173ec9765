//go:build slow

package sqlite_test

import (
	"testing"

	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// Each case replaces part of the guard with a plausible but wrong design.
func TestConformanceFindsABrokenGuard(t *testing.T) {
	for _, c := range []struct{ name, sql, path string }{
		{"a trigger is gone", "drop trigger fence_highwater_verify_inserted; drop trigger fence_highwater_verify_insert", "insert"},
		{"claims are not checked", "drop trigger fence_insert_claim", "insert"},
		{"marks are not raised", "drop trigger fence_raise_claim; insert into fence_high_water (resource, token) values ('verify', 1)", "insert"},
		{"updates only", "drop trigger fence_highwater_verify_delete", ""},
		{"a path around it", "drop trigger highwater_verify_save; create table other as select * from highwater_verify; drop view highwater_verify_view; create view highwater_verify_view as select * from other; create trigger highwater_verify_save instead of update on highwater_verify_view begin update other set value = new.value; end; insert into other values ('verify', 1, '')", "view"},
		{"any claim will do", "drop trigger fence_highwater_verify_update; drop trigger fence_highwater_verify_updated; create trigger any_claim before update on highwater_verify begin select raise(abort, 'TF002 fence') where not exists (select 1 from fence_claim); end", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := guarded(t, "wal")
			p := d.probe()
			defer p.Close()
			if _, err := p.Read(t.Context(), "verify"); err != nil { // makes the table
				t.Fatal(err)
			}
			d.ok(c.sql)
			target := few{p, []string{"insert"}}
			if c.path != "" && c.path != "insert" {
				target.paths = append(target.paths, c.path)
			}
			guardtest.WantCaught(t, target, guardtest.NewAuthority(), 0, c.path)
		})
	}
}
