package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
)

// stopTimeout bounds how long a node takes to stop: handing leadership over,
// answering what it has been asked, and closing its stores.
const stopTimeout = 10 * time.Second

// Node is one node with its API: package cluster below, package httpapi above,
// met only here.
type Node struct {
	cluster *cluster.Node
	server  *httpapi.Server
	logger  hclog.Logger
	// failed has the error that ended the API, if one did.
	failed chan error
	// stopping is closed when it is asked to stop.
	stopping chan struct{}

	closeOnce sync.Once
	closeErr  error
}

// apiConfig is what a node's API needs beside the node.
type apiConfig struct {
	Listener        net.Listener
	TLS             *tls.Config // nil: plain HTTP
	Keys            *auth.Keys  // nil: everybody may do everything
	Audit           io.Writer   // nil: none
	NoAuditRenewals bool
	Profiling       bool
	MaxConnections  int // zero: as many as fit in the process
	Metrics         *prometheus.Registry
}

// StartNode opens a node and serves its API, whose listener it closes at the end.
func StartNode(ctx context.Context, config cluster.Config, api apiConfig) (*Node, error) {
	config.Logger.Info("starting highwater", "version", config.Version, "node", config.NodeID,
		"api", api.Listener.Addr().String(), "data", config.DataDir)
	opened, err := cluster.Open(ctx, config)
	if err != nil {
		api.Listener.Close()
		return nil, err
	}
	api.Metrics.MustRegister(opened)
	n := &Node{cluster: opened, logger: config.Logger, failed: make(chan error, 1), stopping: make(chan struct{})}
	n.server = httpapi.NewServer(httpapi.Config{
		Authority:       authority{opened},
		Keys:            api.Keys,
		Audit:           api.Audit,
		NoAuditRenewals: api.NoAuditRenewals,
		Profiling:       api.Profiling,
		Metrics:         api.Metrics,
		Cluster:         func() wire.Cluster { return wireCluster(opened.Status()) },
		ClusterID:       opened.ClusterID,
		MemoryLimit:     config.MemoryLimit,
		MaxConnections:  api.MaxConnections,
		AllowedHosts:    []string{config.HTTPAdvertise},
		Logger:          config.Logger,
	})
	go func() { n.failed <- n.server.Serve(api.Listener) }()
	if api.Keys != nil {
		go api.Keys.Watch(n.stopping, func(_ bool, err error) {
			if err != nil {
				n.logger.Error("auth file reload failed; keeping the previous API keys", "error", err)
				return
			}
			n.logger.Info("reloaded the API keys")
		})
	}
	return n, nil
}

// authority is the node as package httpapi asks it.
type authority struct{ *cluster.Node }

// httpapi looks for these interfaces at run time, so a mismatch would otherwise compile.
var _ httpapi.SequenceDeleter = authority{}

// AddNode lets a node in.
func (a authority) AddNode(ctx context.Context, n wire.AddNode) (string, error) {
	return a.AddMember(ctx, cluster.Joiner{ID: n.ID, Instance: n.Instance, ClusterAddr: n.ClusterAddr, HTTPAddr: n.HTTPAddr})
}

// Wait returns after the node has stopped: nil if ctx ended, else the reason
// why it could not go on.
func (n *Node) Wait(ctx context.Context) error {
	var reason error
	select {
	case <-ctx.Done():
		n.logger.Info("shutting down")
	case <-n.cluster.Done():
		reason = n.cluster.Err()
	case err := <-n.failed:
		reason = fmt.Errorf("the API stopped: %w", err)
	}
	return errors.Join(reason, n.Close())
}

// Close hands leadership over, then answers what has been asked, then stops.
// Further calls return what the first one did.
func (n *Node) Close() error { return n.stop(true) }

// stop is Close, without handing over where all nodes stop at the same time.
func (n *Node) stop(handOver bool) error {
	n.closeOnce.Do(func() {
		close(n.stopping)
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		if node, leader := n.cluster.Names(); handOver && node == leader {
			// Without a successor there is nobody to hand over to, and it
			// stops all the same.
			if err := n.cluster.TransferLeadership(ctx); err != nil {
				n.logger.Warn("leadership transfer failed", "error", err)
			}
		}
		n.closeErr = errors.Join(n.stopServer(ctx), n.cluster.Close(ctx))
		n.logger.Info("stopped")
	})
	return n.closeErr
}

// stopServer closes the listener and waits for the requests under way. One
// that is not answered in time loses its connection, which its client takes
// for an unknown outcome, rightly.
func (n *Node) stopServer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout/2)
	defer cancel()
	n.cluster.EndWaits()
	err := n.server.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		n.logger.Warn("shutdown timed out; closing active connections")
		return n.server.Close()
	}
	return err
}
