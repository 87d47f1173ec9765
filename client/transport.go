package client

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/client/internal/direct"
)

const dialTimeout = 2 * time.Second

func (c *Client) useDefaultTransport() {
	transport := &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}).DialContext,
		TLSClientConfig:     c.config.TLS,
		TLSHandshakeTimeout: dialTimeout,
		MaxIdleConnsPerHost: 4096, // with the default of 2, most concurrent requests would dial
		IdleConnTimeout:     60 * time.Second,
		DisableCompression:  true,
	}
	c.http = &http.Client{
		Transport: transport,
		// Nodes never redirect.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	c.direct, c.inline = make(map[string]*direct.Endpoint), true
	for _, base := range c.endpoints {
		if u, err := url.Parse(base); err == nil {
			c.direct[base] = direct.New(u, transport)
		}
	}
}

// do sends a request. With an error, unsent means that it never had a connection.
func (c *Client) do(ctx context.Context, base string, r request) (_ *http.Response, unsent bool, _ error) {
	header := make([]direct.Field, 0, 3)
	if len(r.body) > 0 {
		header = append(header, direct.Field{Name: "Content-Type", Value: "application/json"})
	}
	if c.config.APIKey != "" {
		header = append(header, direct.Field{Name: "Authorization", Value: "Bearer " + c.config.APIKey})
	}
	if r.key != "" {
		// Lower case hides the header from net/http, which would otherwise resend the request on a broken
		// connection and report only the last outcome.
		header = append(header, direct.Field{Name: "idempotency-key", Value: r.key})
	}
	small := direct.Request{Method: r.method, Path: r.path, Header: header, Body: r.body}
	if to := c.direct[base]; to != nil && r.upload == nil && r.header == nil && to.Accepts(ctx, &small) {
		resp, err := to.Do(ctx, &small)
		return resp, errors.Is(err, direct.ErrNotSent), err
	}

	var connecting, connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { connecting.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	body := r.upload
	if body == nil {
		body = bytes.NewReader(r.body)
	}
	req, err := http.NewRequestWithContext(traced, r.method, base+r.path, body)
	if err != nil {
		return nil, true, err
	}
	maps.Copy(req.Header, r.header)
	for _, f := range header {
		req.Header[f.Name] = []string{f.Value}
	}
	resp, err := c.http.Do(req)
	return resp, connecting.Load() && !connected.Load(), err
}

func (c *Client) closeIdleConnections() {
	c.http.CloseIdleConnections()
	for _, to := range c.direct {
		to.CloseIdleConnections()
	}
}
