package client_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

func TestInterruptedRequestResumesWithoutAPause(t *testing.T) {
	one, two := []string{"http://balancer"}, []string{"http://n1", "http://n2"}
	for name, c := range map[string]struct {
		endpoints []string
		failures  []step
	}{
		"connection closed":          {one, []step{cut}},
		"proxy's error":              {one, []step{say(502, "Bad Gateway")}},
		"follower lost its leader":   {one, []step{doubt}},
		"follower, then dead leader": {two, []step{doubt, notDialled}},
	} {
		bubble(t, name, func(t *testing.T) {
			s, began := new(script).then(c.failures...).then(taken), time.Now()
			check(t, calls["next"](t.Context(), newClient(t, s, client.Config{Endpoints: c.endpoints})))
			if took := time.Since(began); took != 0 {
				t.Errorf("paused for %v", took)
			}
		})
	}
}

func TestRepeatedFailuresBackOff(t *testing.T) {
	for name, failure := range map[string]step{"connection closed": cut, "unknown outcome": doubt} {
		bubble(t, name, func(t *testing.T) {
			s := new(script).then(failure)
			err := calls["next"](t.Context(), newClient(t, s, client.Config{Endpoints: []string{"http://balancer"}}))
			if !errors.Is(err, lease.ErrOutcomeUnknown) || len(s.sent) > 30 {
				t.Errorf("%v after %d attempts", err, len(s.sent))
			}
		})
	}
}

func TestHedgeDoesNotWaitForACustomTransportThatIgnoresCancellation(t *testing.T) {
	bubble(t, "release", func(t *testing.T) {
		returned := make(chan struct{})
		defer close(returned)
		stuck := func(r *http.Request) (*http.Response, error) { <-returned; return cut(r) }
		c, err := client.New(client.Config{
			Endpoints: []string{"http://n1", "http://n2"},
			HTTP:      &http.Client{Transport: new(script).then(stuck, released)},
		})
		check(t, err)
		check(t, calls["release"](t.Context(), c))
	})
}
