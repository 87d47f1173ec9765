package fsm

import (
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// newSessionLog returns a state in which quiet has goldenSession for a minute, with the leases a (#1) and b (#2).
func newSessionLog(t *testing.T) *testLog {
	l := newLog(t, 0)
	l.ok(0, CreateSession{ID: goldenSession, Holder: "s", TTL: 60_000, Caller: quiet})
	for _, name := range []string{"a", "b"} {
		l.ok(0, Acquire{Resources: []string{name}, Holder: "s", Session: goldenSession, Caller: quiet})
	}
	return l
}

// Permission to operate on one lease does not extend to its session, which may have others.
func TestSessionIsClosedToOtherAPIKeys(t *testing.T) {
	l := newSessionLog(t)
	other := lease.Caller{Name: "other", OperateOn: []string{"a"}}
	for _, c := range do(
		Renew{Resource: "a", Token: 1, Caller: other},
		Acquire{Resources: []string{"c"}, Holder: "s", Session: goldenSession, Caller: other},
		CreateSession{ID: goldenSession, Holder: "s", TTL: 1000, Caller: other},
		RenewSession{ID: goldenSession, Caller: other},
		EndSession{ID: goldenSession, Caller: other},
	) {
		l.refused(0, c, lease.CodeForbidden)
	}
	for name, want := range map[string]int{quiet.Name: 1, other.Name: 0} {
		if got := l.Query(ListSessions{lease.Page{Limit: 9}, lease.Caller{Name: name}}).Sessions; len(got) != want {
			t.Errorf("ListSessions as %s returned %d sessions, want %d", name, len(got), want)
		}
	}
}

func TestLeasesLiveAsLongAsTheirSession(t *testing.T) {
	l := newSessionLog(t)
	l.refused(0, Renew{Resource: "a", Token: 1, TTL: 120_000, Caller: quiet}, lease.CodeBadRequest)
	l.ok(10_000, RenewSession{ID: goldenSession, TTL: 1000, Caller: quiet}) // shortens nothing
	if got := l.Query(GetLease{"a"}).Leases[0]; got.TTL != time.Minute || got.Remaining != 50*time.Second {
		t.Errorf("the lease has %s left of %s, want 50s of 1m", got.Remaining, got.TTL)
	}
	if a := l.Query(GetSession{goldenSession}); a.Err != nil || len(a.Sessions[0].Leases) != 2 {
		t.Errorf("GetSession = %+v, want a session with 2 leases", a)
	}
	l.refused(60_001, Renew{Resource: "b", Token: 2, Caller: quiet}, lease.CodeLeaseLost)
	if a := l.Query(GetSession{goldenSession}); a.Err == nil || a.Err.Code != lease.CodeSessionLost {
		t.Errorf("GetSession after the deadline = %+v, want session-lost", a)
	}
}

func TestReplayedSessionIsBroughtUpToDate(t *testing.T) {
	l := newLog(t, 0)
	create := CreateSession{ID: goldenSession, Holder: "s", TTL: 5000, Key: textKey("k")}
	l.ok(0, create)
	if got := l.ok(4000, create).Session; !got.Replayed || got.Remaining != time.Second {
		t.Errorf("the retry got %+v, want a replay with 1s left", got)
	}
	l.refused(5001, create, lease.CodeSessionLost)
}
