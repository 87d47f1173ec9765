package system

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/highwater/highwater/test/bench/load"
)

var (
	acquireBody = fmt.Sprintf(`{"holder":%q,"ttl_ms":%d}`, holder, ttl.Milliseconds())
	waitBody    = fmt.Sprintf(`{"holder":%q,"ttl_ms":%d,"wait_ms":%d}`,
		holder, ttl.Milliseconds(), maxWait.Milliseconds())
)

// minimalClient speaks HTTP/1.1 on one connection, without retries or idempotency keys. It leaves the CPU to
// the servers. It is not safe for concurrent use, and only Close interrupts a call.
type minimalClient struct {
	conn    net.Conn
	reader  *bufio.Reader
	headers string
}

type minimalResult struct {
	Token int64 `json:"token"`
	First int64 `json:"first"`
}

func (h *Highwater) dialMinimal(ctx context.Context, addr string) (load.Client, error) {
	dial := new(net.Dialer).DialContext
	if h.TLS {
		dial = (&tls.Dialer{Config: h.tlsConfig}).DialContext
	}
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	headers := "Host: " + addr + "\r\nContent-Type: application/json\r\n"
	if h.APIKeys {
		headers += "Authorization: Bearer " + h.apiKey + "\r\n"
	}
	return &minimalClient{conn, bufio.NewReader(conn), headers}, nil
}

func (c *minimalClient) Acquire(_ context.Context, name string) (load.Lease, error) {
	result, err := c.do("POST /v1/leases/"+name, acquireBody)
	return load.Lease{Name: name, Token: result.Token}, err
}

func (c *minimalClient) Wait(_ context.Context, name string) (load.Lease, error) {
	result, err := c.do("POST /v1/leases/"+name, waitBody)
	return load.Lease{Name: name, Token: result.Token}, err
}

func (c *minimalClient) Renew(_ context.Context, l load.Lease) error {
	_, err := c.do("PUT /v1/leases/"+l.Name, fmt.Sprintf(`{"token":%d,"ttl_ms":%d}`, l.Token, ttl.Milliseconds()))
	return err
}

func (c *minimalClient) Release(_ context.Context, l load.Lease) error {
	_, err := c.do("DELETE /v1/leases/"+l.Name+"?token="+strconv.FormatInt(l.Token, 10), "")
	return err
}

func (c *minimalClient) Next(_ context.Context, sequence string) (int64, error) {
	result, err := c.do("POST /v1/sequences/"+sequence, `{"count":1}`)
	return result.First, err
}

func (c *minimalClient) Close() { _ = c.conn.Close() }

func (c *minimalClient) do(request, body string) (result minimalResult, err error) {
	_, err = fmt.Fprintf(c.conn, "%s HTTP/1.1\r\n%sContent-Length: %d\r\n\r\n%s", request, c.headers, len(body), body)
	if err != nil {
		return result, err
	}
	response, err := readResponse(c.reader)
	if err != nil {
		return result, fmt.Errorf("%s: %w", request, err)
	}
	err = json.Unmarshal(response, &result)
	return result, err
}

// readResponse returns the body of a 2xx response. The body must fit in r's buffer, and is valid until the next read.
func readResponse(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	succeeded, length := bytes.HasPrefix(line, []byte("HTTP/1.1 2")), -1
	for ; err == nil && len(line) > len("\r\n"); line, err = r.ReadSlice('\n') {
		if value, ok := bytes.CutPrefix(line, []byte("Content-Length:")); ok {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return nil, err
			}
		}
	}
	if err != nil {
		return nil, err
	}
	if length < 0 {
		return nil, errors.New("response has no Content-Length")
	}
	body, err := r.Peek(length)
	if err != nil {
		return nil, err
	}
	_, _ = r.Discard(length) // already buffered
	if !succeeded {
		return nil, fmt.Errorf("refused: %s", bytes.TrimSpace(body))
	}
	return body, nil
}
