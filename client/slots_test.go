package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

func slotGranted(resource string) step {
	return say(201, fmt.Sprintf(`{"resource":%q,"holder":"A","token":8,"ttl_ms":15000,"remaining_ms":15000}`, resource))
}

func TestGrantOutsideThePoolIsNotAccepted(t *testing.T) {
	for _, resource := range []string{"pool", "pool/2", "pool/01", "other/0", "pool/a/0"} {
		bubble(t, resource, func(t *testing.T) {
			c := newClient(t, new(script).then(slotGranted(resource)), client.Config{OneAttempt: true})
			_, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: "pool", Holder: "A", Limit: 2})
			if !errors.Is(err, lease.ErrOutcomeUnknown) {
				t.Errorf("err = %v", err)
			}
		})
	}
}

func TestSlotGrantedToACancelledWaitIsReleased(t *testing.T) {
	bubble(t, "by its own name", func(t *testing.T) {
		var path string
		s := new(script).then(hang, slotGranted("pool/1"), func(r *http.Request) (*http.Response, error) {
			path = r.URL.Path
			return released(r)
		})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		r := lease.AcquireRequest{Resource: "pool", Holder: "A", Limit: 2, Wait: time.Hour}
		if _, err := newClient(t, s, client.Config{}).Acquire(ctx, r); err == nil || path != "/v1/leases/pool/1" {
			t.Errorf("released %q: %v", path, err)
		}
	})
}
