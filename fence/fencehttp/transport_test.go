package fencehttp_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
)

func TestTransportTranslatesOnlyTheGuardsRejections(t *testing.T) {
	var handler http.HandlerFunc
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler(w, r) }))
	defer s.Close()
	client := http.Client{Transport: &fencehttp.Transport{}}
	put := func(ctx context.Context, resource string) (*http.Response, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodPut, s.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		if resource != "" {
			fencehttp.SetResource(r.Header, resource)
		}
		resp, err := client.Do(r)
		if err == nil {
			resp.Body.Close()
		}
		return resp, err
	}
	for _, c := range []struct {
		with error
		is   error
		ends bool
	}{
		{&fence.StaleTokenError{Resource: "r", Token: 41, HighWater: 42}, fence.ErrFenced, true},
		{&fence.ConflictError{Resource: "r", Token: 41}, fence.ErrFenced, true},
		{fence.ErrNoToken, fence.ErrNoToken, false},
		{fence.ErrBusy, fence.ErrBusy, false},
	} {
		handler = func(w http.ResponseWriter, _ *http.Request) { fencehttp.Error(w, c.with) }
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: "r", Number: 41})
		if _, err := put(ctx, ""); !errors.Is(err, c.is) || (ctx.Err() != nil) != c.ends {
			t.Errorf("%v: %v, context %v", c.with, err, ctx.Err())
		}
	}
	handler = func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Token", strings.Join(r.Header.Values("Fencing-Token"), ","))
		w.WriteHeader(http.StatusPreconditionFailed) // the service's own response
	}
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: "r", Number: 41}, fence.Token{Resource: "s/ü", Number: 7})
	if resp, err := put(ctx, "s/ü"); err != nil || resp.StatusCode != http.StatusPreconditionFailed || resp.Header.Get("X-Token") != "7" || ctx.Err() != nil {
		t.Errorf("%v, %v, context %v", resp, err, ctx.Err())
	}
	if _, err := put(ctx, ""); err == nil || !strings.Contains(err.Error(), "SetResource") {
		t.Errorf("two tokens and no name: %v", err)
	}
	if _, err := put(ctx, "t"); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("a name without a token: %v", err)
	}
	if resp, err := put(t.Context(), ""); err != nil || resp.Header.Get("X-Token") != "" {
		t.Errorf("%v, %v", resp, err)
	}
}
