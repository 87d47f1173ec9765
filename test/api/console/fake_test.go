package console

import (
	"context"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/inspect"
	"github.com/highwater/highwater/lease"
)

// fake shows what a real node cannot readily be made to. It has only the reads that the console makes.
type fake struct {
	httpapi.Authority
	events  []lease.Event
	oldest  uint64                      // the index before which events are gone
	failure atomic.Pointer[lease.Error] // of ListLeases
}

var grantedAt = time.Date(2026, 12, 1, 2, 4, 5, 0, time.UTC)

func grant(index uint64, resource string) lease.Event {
	return lease.Event{
		ID: lease.EventID{Index: index}, Type: lease.EventGranted, Resource: resource, Token: lease.Token(index), Holder: "h", At: grantedAt,
	}
}

func cluster() wire.Cluster { return wire.Cluster{ClusterID: "c", Node: "n1", FeatureLevel: 1} }

func (f *fake) serve(t *testing.T) (url string) {
	server := httptest.NewServer(httpapi.New(httpapi.Config{Authority: f, Cluster: cluster}))
	t.Cleanup(func() {
		server.CloseClientConnections() // of event streams
		server.Close()
	})
	return server.URL
}

func (f *fake) Names() (node, leader string) { return "n1", "n2" }

func (f *fake) Ready() error { return nil }

func (f *fake) GetFloor(context.Context) (lease.Floor, error) {
	return lease.Floor{Floor: 7, LastToken: 42}, nil
}

func held(resource string) lease.Lease {
	return lease.Lease{Resource: resource, Holder: "h", Token: 42, TTL: time.Minute, Remaining: time.Second, GrantedAt: grantedAt}
}

func (f *fake) GetLease(_ context.Context, resource string, _ bool) (lease.Lease, time.Duration, error) {
	return held(resource), 0, nil
}

func (f *fake) ListLeases(context.Context, lease.Page, bool) ([]lease.Lease, bool, time.Duration, error) {
	if err := f.failure.Load(); err != nil {
		return nil, false, 0, err
	}
	return []lease.Lease{held("a"), held("b")}, false, 0, nil
}

func (f *fake) GetQueue(context.Context, string, bool) ([]lease.Waiter, time.Duration, error) {
	return []lease.Waiter{{Holder: "w", Node: "n3", Waited: time.Second}}, 0, nil
}

func (f *fake) GetToken(_ context.Context, token lease.Token, _ bool) (lease.TokenInfo, time.Duration, error) {
	if token != 7 {
		return lease.TokenInfo{Token: token, State: lease.StateForgotten}, 0, nil
	}
	return lease.TokenInfo{
		Token: token, State: lease.StateRevoked, Resources: []string{"a", "b"}, Holder: "h", GrantedAt: grantedAt,
		EndedAt: grantedAt.Add(time.Second), SupersededBy: 8, By: "ops", Note: "stuck",
	}, 0, nil
}

func (f *fake) Position() (end lease.EventID, _ error) {
	if len(f.events) > 0 {
		end = f.events[len(f.events)-1].ID
	}
	return end, nil
}

func (f *fake) Events(after lease.EventID, _ string, _ []lease.EventType, _ int) ([]lease.Event, lease.EventID, <-chan struct{}, error) {
	if after.Index < f.oldest {
		return nil, after, nil, &lease.Error{Code: lease.CodeEventsGone, Oldest: lease.EventID{Index: f.oldest}}
	}
	end, _ := f.Position()
	later := slices.DeleteFunc(slices.Clone(f.events), func(e lease.Event) bool { return e.ID.Index <= after.Index })
	return later, lease.EventID{Index: max(after.Index, end.Index)}, nil, nil
}

// fakeState has one lease, a/1.
type fakeState struct{}

func (f *fake) Inspect() (inspect.State, time.Duration, error) { return fakeState{}, 0, nil }

func (fakeState) Totals() inspect.Totals                               { return inspect.Totals{Leases: 1} }
func (fakeState) EventsBeginAtRestore() bool                           { return false }
func (fakeState) Contended(int, func(string) bool) []inspect.Contended { return nil }
func (fakeState) MinHold(lease.Token) time.Duration                    { return 0 }
func (fakeState) Slots(string) []inspect.Slot                          { return nil }

func (fakeState) Taken(string, time.Time) inspect.Taken { return inspect.Taken{} }

func (fakeState) SlotHistory(string, int, func(string) bool) []lease.TokenInfo { return nil }

func (fakeState) Search(lease.Page, string) ([]lease.Lease, string) {
	return []lease.Lease{{Resource: "a/1", Holder: "h", Token: 7, GrantedAt: grantedAt}}, ""
}

func (fakeState) Prefixes(string, int) inspect.Prefixes {
	return inspect.Prefixes{Leases: 1, Prefixes: []inspect.Prefix{{Prefix: "a/", Leases: 1}}}
}

func (fakeState) History(string, int) []lease.TokenInfo {
	return []lease.TokenInfo{{Token: 7, State: lease.StateCurrent, Holder: "h", GrantedAt: grantedAt}}
}
