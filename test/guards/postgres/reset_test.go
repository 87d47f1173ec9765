package postgres_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

func TestResetLowersOnlyTheListedMarks(t *testing.T) {
	t.Parallel()
	for _, installer := range []string{"postgres", "tabowner"} {
		d := evicting(t, installer, long)
		d.exec("select fence.raise(null, 900);" + enter(901) + claim("moved", 902) + claim("other", 903))
		marks, err := postgres.Above(t.Context(), d.admin, 100)
		want := []fence.NamedMark{
			{Token: 900}, {Resource: "invoices/A", Token: 901}, {Resource: "moved", Token: 902},
			{Resource: "other", Token: 903},
		}
		if err != nil || !slices.Equal(marks, want) {
			t.Fatal(marks, err)
		}
		app := d.app()
		app.ok(claim("moved", 950))
		reset := func(s *session, marks ...fence.NamedMark) ([]fence.NamedMark, error) {
			return postgres.Reset(t.Context(), s.conn, fence.Reset{Marks: marks, To: 101, Authority: "cluster 'c'"})
		}
		_, err = reset(app, marks...)
		wantState(t, "a writer's reset", err, "42501")

		admin := &session{d, d.admin}
		if lowered, err := reset(admin, marks[1:3]...); err != nil || !slices.Equal(lowered, marks[1:2]) {
			t.Fatal(lowered, err)
		}
		app.fails(enter(100), "TF001")
		app.ok(enter(101) + set(1))
		app.fails(claim("unmarked", 101), "TF001")
		if n, err := postgres.Raise(t.Context(), d.admin, "invoices/A", 102); n != 1 || err != nil {
			t.Errorf("raising a mark that is below the minimum: %d, %v", n, err)
		}
		if lowered, err := reset(admin, marks[:3]...); err != nil || !slices.Equal(lowered, marks[:1]) {
			t.Fatal(lowered, err)
		}
		app.fails(claim("unmarked", 100), "TF001")
		app.ok(claim("unmarked", 101))
		d.wantMark("moved", "950")
		d.wantMark("other", "903")

		if lowered, err := reset(admin, marks[:3]...); err != nil || len(lowered) > 0 {
			t.Fatal(lowered, err)
		}
		r := d.status().Resets
		if len(r) != 2 || r[1] != (fence.ResetRecord{
			At: r[1].At, By: installer, Authority: "cluster 'c'", To: 101, Marks: 1, Highest: 901}) {
			t.Errorf("records %+v", r)
		}
		wantText(t, admin.fails("update fence.high_water set token = 1", "TF006").Hint, "fence reset")
	}
}

func TestResetEvictsNobody(t *testing.T) {
	t.Parallel()
	d := evicting(t, "postgres", long)
	d.exec(enter(901))
	holder := d.stall(enter(901))
	r := fence.Reset{Marks: []fence.NamedMark{{Resource: "invoices/A", Token: 901}}, To: 101}
	if _, err := postgres.Reset(t.Context(), d.admin, r); !errors.Is(err, fence.ErrBusy) {
		t.Error(err)
	}
	holder.ok("commit")
	d.wantMark("invoices/A", "901")
}
