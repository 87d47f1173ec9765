package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
)

var errHandshakeTimeout = errors.New("TLS handshake timeout")

// hop is the server that the client dials in order to reach an endpoint: the endpoint itself, or its proxy.
type hop struct {
	address string
	secure  bool
}

// handshake adds TLS to a new connection, if the hop uses TLS. It closes the connection if the handshake fails.
func (h hop) handshake(ctx context.Context, conn net.Conn, config *tls.Config) (net.Conn, error) {
	if !h.secure {
		return conn, nil
	}
	name, _, _ := net.SplitHostPort(h.address) // cannot fail, because the address has been dialed
	config = cmp.Or(config.Clone(), new(tls.Config))
	config.ServerName = cmp.Or(config.ServerName, name)
	ctx, cancel := context.WithTimeoutCause(ctx, dialTimeout, errHandshakeTimeout)
	defer cancel()
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return secured, nil
}
