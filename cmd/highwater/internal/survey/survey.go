// Package survey asks each node for its own view of the cluster, for the commands that must not rely on one response.
package survey

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/client"
)

// Timeout bounds the request to each endpoint. A node responds at once, from its local view.
const Timeout = 3 * time.Second

// Endpoints is how a command reaches the nodes.
type Endpoints struct {
	URLs []string
	// Config returns the settings for a new client.
	Config func() (client.Config, error)
}

// AskAll asks every address of every endpoint for its view of the cluster, concurrently.
func (e Endpoints) AskAll(ctx context.Context) []View {
	all := e.Destinations(ctx)
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	views := make([]View, len(all))
	var asked sync.WaitGroup
	for i, d := range all {
		asked.Go(func() { views[i] = e.Ask(ctx, d) })
	}
	asked.Wait()
	return views
}

// Ask returns the view of the cluster that the node at d reports. It does not fail over to another node.
func (e Endpoints) Ask(ctx context.Context, d Destination) View {
	c, err := e.ClientOf(d)
	if err != nil {
		return View{Destination: d, Err: err}
	}
	defer c.Close()
	var served atomic.Pointer[x509.Certificate] // atomic, because the TLS handshake can finish after the request has returned
	trace := &httptrace.ClientTrace{TLSHandshakeDone: func(s tls.ConnectionState, err error) {
		if err == nil {
			served.Store(s.PeerCertificates[0])
		}
	}}
	cluster, err := c.Cluster(httptrace.WithClientTrace(ctx, trace))
	if err != nil {
		return View{Destination: d, Err: err, Certificate: served.Load()}
	}
	return View{Destination: d, Cluster: &cluster, Certificate: served.Load()}
}
