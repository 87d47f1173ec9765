package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

func TestWriterGrantedByHandIsNotLockedOutSilently(t *testing.T) {
	d := guarded(t)
	d.exec("create role by_hand login")
	t.Cleanup(func() { d.exec("drop owned by by_hand; drop role by_hand") })
	d.exec("grant usage on schema fence to by_hand; grant execute on function fence.enter to by_hand")
	r, err := postgres.Verify(t.Context(), d.admin)
	if err != nil || !finds(r, fence.Note, "by_hand", "warning: was granted fence.enter by hand") {
		t.Errorf("findings %v, error %v", r.Findings, err)
	}

	o := guards[0]
	r = d.install(t, o)
	if !finds(r, fence.Note, "by_hand", "warning: is no longer a writer") || finds(r, fence.Note, "app", "no longer") {
		t.Errorf("findings %v", r.Findings)
	}

	o.Writers = []string{"app", "tabowner", "by_hand"}
	if r = d.install(t, o); finds(r, fence.Note, "by_hand", "warning") {
		t.Errorf("findings %v", r.Findings)
	}
	d.as("by_hand").ok(enter(42))
}
