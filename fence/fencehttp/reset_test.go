package fencehttp_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/lease"
)

var resetB = fence.Reset{Marks: []fence.NamedMark{{Resource: "invoices/B", Token: 5000}}, To: 101}

func TestResetNeedsTheAdminKey(t *testing.T) {
	t.Parallel()
	p := start(t, newService(t))
	p.put("200", "foreign", 5000)
	stranger, denied := fencehttp.Remote{URL: p.url, Key: "guessed"}, &lease.Error{Code: lease.CodeUnauthenticated}
	if _, err := stranger.Above(t.Context(), 1); !errors.Is(err, denied) {
		t.Errorf("listing: %v", err)
	}
	if _, err := stranger.Reset(t.Context(), resetB); !errors.Is(err, denied) {
		t.Errorf("resetting: %v", err)
	}
	p.wantMark("invoices/B", 5000)
}

func TestResetLetsNoOpenRequestOverlapTheNextHolder(t *testing.T) {
	t.Parallel()
	s := newService(t)
	p := start(t, s, func(c *fencehttp.Config) { c.DrainTimeout, c.Quarantine = time.Millisecond, time.Hour })
	held := s.hold("foreign")
	p.begin(http.MethodPut, "/invoices/B", "foreign", token(5000))
	receive(t, held)
	if _, err := p.remote().Reset(t.Context(), resetB); !errors.Is(err, fence.ErrBusy) {
		t.Errorf("during the request: %v", err)
	}
	// After a crash the request's outcome is unknown, so its quarantine must hold for the lower tokens.
	p.down()
	p.up()
	if lowered, err := p.remote().Reset(t.Context(), resetB); err != nil || len(lowered) != 1 {
		t.Fatalf("lowered %v, %v", lowered, err)
	}
	p.put("503 draining", "rightful", 101)
	p.down()
	p.up()
	p.put("503 draining", "rightful", 101)
}
