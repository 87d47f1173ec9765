package fencehttp

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// Remote is a client for the admin API of a running proxy.
type Remote struct {
	// URL is http(s)://host:port.
	URL string
	// Key is the text of admin.key in the state directory. Raise, Above and Reset need it.
	Key string
	// HTTP sends the requests. The default is http.DefaultClient.
	HTTP *http.Client
}

// Status returns the proxy's status.
func (c Remote) Status(ctx context.Context) (Status, error) {
	var s Status
	err := c.do(ctx, http.MethodGet, statusPath, nil, &s)
	return s, err
}

// Floor returns the highest mark, including the minimum mark.
func (c Remote) Floor(ctx context.Context) (lease.Token, error) {
	s, err := c.Status(ctx)
	return s.Highest, err
}

// Mark returns a resource's mark.
func (c Remote) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	var m fence.Mark
	err := c.do(ctx, http.MethodGet, markPath+"?resource="+url.QueryEscape(resource), nil, &m)
	return m, err
}

// Raise makes the proxy reject tokens below to for a resource, or for all resources if the name is empty. It never
// lowers a mark, and returns how many it raised. If a request with an older token may still be in flight, the marks are
// raised and the error is fence.ErrBusy. c.Key must hold the proxy's admin key.
func (c Remote) Raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	var result raiseResult
	if err := c.do(ctx, http.MethodPost, raisePath, raiseBody{resource, to}, &result); err != nil {
		return 0, err
	}
	if result.Busy {
		return result.Raised, fmt.Errorf("%w; the marks are raised", fence.ErrBusy)
	}
	return result.Raised, nil
}

// Above returns the marks that are larger than limit, including the minimum mark. c.Key must hold the proxy's admin
// key.
func (c Remote) Above(ctx context.Context, limit lease.Token) ([]fence.NamedMark, error) {
	var list markList
	err := c.do(ctx, http.MethodGet, abovePath+"?limit="+limit.String(), nil, &list)
	return list.Marks, err
}

// Reset lowers the marks that r lists, and the proxy keeps a [fence.ResetRecord] of the change. It returns the marks
// that it lowered, even if the error is fence.ErrBusy. That error means that a request with one of the listed tokens is
// in flight. c.Key must hold the proxy's admin key.
func (c Remote) Reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	var list markList
	err := c.do(ctx, http.MethodPost, resetPath, resetBody(r), &list)
	if err == nil && list.Busy != "" {
		err = &fence.BusyError{Resource: list.Busy}
	}
	return list.Marks, err
}

// adminRequest builds a request to the admin API of the proxy at a URL.
func adminRequest(ctx context.Context, method, proxy, path string, body io.Reader) (*http.Request, error) {
	u, err := url.Parse(proxy)
	if err != nil || !isOrigin(u) {
		return nil, errTarget()
	}
	return http.NewRequestWithContext(ctx, method, u.Scheme+"://"+u.Host+path, body)
}

func (c Remote) do(ctx context.Context, method, path string, body, result any) error {
	var content io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		content = bytes.NewReader(text)
	}
	r, err := adminRequest(ctx, method, c.URL, path, content)
	if err != nil {
		return err
	}
	if c.Key != "" {
		r.Header.Set("Authorization", "Bearer "+c.Key)
	}
	resp, err := cmp.Or(c.HTTP, http.DefaultClient).Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := expectStatus(resp, http.StatusOK); err != nil {
		return err
	}
	return json.UnmarshalRead(resp.Body, result)
}
