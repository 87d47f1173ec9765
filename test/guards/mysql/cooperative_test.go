package mysql_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/mytest"
)

func TestCooperativeGuardBelongsToOneDatabase(t *testing.T) {
	t.Parallel()
	s, ctx := mytest.Start(t), t.Context()
	own, other := unguardedOn(t, s), unguardedOn(t, s)
	options := mysql.InstallOptions{Cooperative: true, Writers: []string{own.app + "@localhost"}}
	_, err := mysql.Install(ctx, s.Open(t, "root", ""), options)
	guardtest.WantText(t, fmt.Sprint(err), "must include the application's database")
	own.install(options)
	guardtest.WantText(t, fmt.Sprint(other.verify().Findings), "no table is guarded")
	other.install(other.options("invoices", "id"))
	for d, level := range map[*database]fence.Level{own: fence.LevelCooperative, other: fence.LevelEnforced} {
		var seen bool
		app := s.Open(t, d.app, d.name)
		testkit.Must(t, app.QueryRow("CALL fence.is_cooperative(DATABASE()); SELECT @fence_cooperative").Scan(&seen))
		if r := d.verify(); r.Level != level || r.Cooperative != (d == own) || seen != (d == own) {
			t.Errorf("Verify returned %+v and the writer saw %t, want the level %q", r, seen, level)
		}
	}
	guardtest.WantText(t, fmt.Sprint(mysql.Uninstall(ctx, other.root, "invoices", true)), "still used by "+own.name)
	other.uninstallTable("invoices")

	own.exec(begin + "CALL fence.enter('job', 42, NULL); COMMIT")
	dump := s.Dump(t, "--routines", "--databases", own.name, "fence")
	testkit.Must(t, mysql.UninstallCooperative(ctx, own.root, true))
	_, err = s.Try(dump)
	testkit.Must(t, err)
	if r := own.install(options); r.Level != fence.LevelCooperative {
		t.Errorf("Install after a restore returned %+v, want the level cooperative", r)
	}
	if floor, err := mysql.Floor(ctx, own.root); floor != 42 {
		t.Errorf("Floor after a restore = %d, %v; want 42", floor, err)
	}

	other.exec("DROP DATABASE " + own.name)
	guardtest.WantText(t, fmt.Sprint(other.verify().Findings), `--table '`+own.name+`.\(cooperative\)'`)
	testkit.Must(t, mysql.Uninstall(ctx, other.root, own.name+".(cooperative)", true))
}

// SQLAlchemy's helper saves outdated changes if its account cannot see the cooperative guard.
func TestWritersSeeTheCooperativeGuardOrStatusWarns(t *testing.T) {
	t.Parallel()
	s := mytest.Start(t)
	d := unguardedOn(t, s)
	d.install(mysql.InstallOptions{Cooperative: true, Writers: []string{d.app + "@localhost"}})
	wantSeen := func(after string) {
		t.Helper()
		_, err := s.Open(t, d.app, d.name).Exec("CALL fence.is_cooperative(DATABASE())")
		if findings := fmt.Sprint(d.verify().Findings); err != nil || strings.Contains(findings, "is_cooperative") {
			t.Errorf("after %s, the writer got %v and Verify found %s, want no error and no warning", after, err, findings)
		}
	}
	script, err := mysql.Plan(mysql.InstallOptions{Cooperative: true, Writers: []string{"misspelled"}})
	testkit.Must(t, err)
	if _, err := s.Try("USE " + d.name + ";\n" + script); err == nil {
		t.Fatal("the script accepted an unknown writer, want an error")
	}
	wantSeen("a failed script")

	d.exec("DROP PROCEDURE fence.is_cooperative")
	guardtest.WantText(t, fmt.Sprint(d.verify().Findings), d.app+"@localhost cannot call fence.is_cooperative")
	d.install(mysql.InstallOptions{Cooperative: true})
	wantSeen("reinstalling")
}

func TestStatusNamesReplaceIfOnlyUpdatesAreGuarded(t *testing.T) {
	d := guarded(t)
	o := d.options("invoices", "id")
	o.Operations = []string{"update"}
	guardtest.WantText(t, fmt.Sprint(d.install(o).Findings), `weakens \S+invoices warning: REPLACE can overwrite`)
}
