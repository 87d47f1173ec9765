package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/oidc"
	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
)

// StopTimeout bounds a node's shutdown: transferring leadership, finishing requests and closing its stores.
const StopTimeout = 10 * time.Second

// Node is a cluster node with its HTTP API.
type Node struct {
	cluster *cluster.Node
	server  *httpapi.Server
	tokens  *oidc.Verifier // nil without an auth file
	logger  hclog.Logger
	// failed receives the error with which the API stopped.
	failed chan error
	// stopping is closed when shutdown begins.
	stopping chan struct{}

	closeOnce sync.Once
	closeErr  error
}

// apiConfig configures a node's HTTP API.
type apiConfig struct {
	Listener        net.Listener
	TLS             *tls.Config   // nil: plain HTTP
	Keys            *auth.Keys    // nil: no authentication
	Issuers         *oidc.Fetcher // required with Keys
	Audit           io.Writer     // nil: no audit log
	NoAuditRenewals bool
	NoSockets       bool
	Profiling       bool
	Paused          bool
	MaxConnections  int // zero: as many as fit in the process
	Metrics         *prometheus.Registry
}

// startNode opens a node and serves its API. It takes ownership of the listener.
func startNode(ctx context.Context, config cluster.Config, api apiConfig) (*Node, error) {
	config.Logger.Info("starting highwater", "version", config.Version, "node", config.NodeID,
		"api", api.Listener.Addr().String(), "data", config.DataDir)
	var tokens atomic.Pointer[oidc.Verifier]
	pause := newPause(api.Paused, config.Logger, api.Metrics)
	config.Paused = pause.active.Load
	others := config.Warnings
	config.Warnings = func() []string {
		warnings := pause.warnings()
		if others != nil {
			warnings = append(warnings, others()...)
		}
		if v := tokens.Load(); v != nil {
			warnings = append(warnings, v.Warnings()...)
		}
		return warnings
	}
	opened, err := cluster.Open(ctx, config)
	if err != nil {
		api.Listener.Close()
		return nil, err
	}
	// If the data directory stores a pause, the cluster node has opened paused. Pause the API too, before it serves.
	if opened.HasStoredPause() {
		pause.begin()
	}
	api.Metrics.MustRegister(opened)
	addTolerance(api.Metrics, opened.Status)
	n := &Node{cluster: opened, logger: config.Logger, failed: make(chan error, 1), stopping: make(chan struct{})}
	// Create the verifier of workload identity tokens only now, because it uses the data directory, which opening the
	// node has locked.
	if api.Keys != nil {
		n.tokens = oidc.New(oidc.Config{
			Dir: config.DataDir, Fetcher: api.Issuers, Now: config.Now, Logger: config.Logger,
		})
		tokens.Store(n.tokens)
		api.Metrics.MustRegister(n.tokens)
		api.Keys.UseVerifier(n.tokens)
	}
	n.server = httpapi.NewServer(httpapi.Config{
		Authority:       authority{Node: opened, voter: new(atomic.Bool), pause: pause},
		Keys:            api.Keys,
		Audit:           api.Audit,
		NoAuditRenewals: api.NoAuditRenewals,
		NoSockets:       api.NoSockets,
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
				n.logger.Error("auth file reload failed; keeping the previous API keys, so revoked keys may still work",
					"error", err)
				return
			}
			n.logger.Info("reloaded the API keys")
		})
	}
	return n, nil
}

// authority adapts a node to httpapi.Authority.
type authority struct {
	*cluster.Node
	voter *atomic.Bool // whether Ready has seen this node as a voter
	pause *pause
}

// Check at compile time that authority implements httpapi's optional interfaces. httpapi finds them by type assertion,
// so a wrong method signature would otherwise disable a feature in silence.
var (
	_ httpapi.SequenceDeleter = authority{}
	_ httpapi.Recoverer       = authority{}
	_ httpapi.StartsRecoverer = authority{}
	_ httpapi.PauseChecker    = authority{}
	_ httpapi.PauseRecorder   = authority{}
	_ httpapi.StoredResumer   = authority{}
)

func (a authority) AddNode(ctx context.Context, n wire.AddNode) (string, error) {
	joiner := cluster.Joiner{ID: n.ID, Instance: n.Instance, ClusterAddr: n.ClusterAddr, HTTPAddr: n.HTTPAddr}
	return a.AddMember(ctx, joiner)
}

// Wait serves until ctx is cancelled or the node fails. It then closes the node and returns any error. If the node was
// removed from the cluster and would join again at its next start, Wait instead idles until ctx is cancelled.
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
	err := errors.Join(reason, n.Close())
	if n.cluster.RejoinsOnRestart() {
		// Idle instead of exiting, because the process's supervisor would restart the node, which would then join
		// again.
		n.logger.Warn("this node was removed or replaced; idle until it is stopped or restarted")
		<-ctx.Done()
		return nil
	}
	return err
}

// Close transfers leadership, finishes requests in progress and stops the node. It is idempotent.
func (n *Node) Close() error { return n.stop(true) }

// stop is Close. The leadership transfer is optional, because it is pointless when all nodes stop together.
func (n *Node) stop(handOver bool) error {
	n.closeOnce.Do(func() {
		close(n.stopping)
		ctx, cancel := context.WithTimeout(context.Background(), StopTimeout)
		defer cancel()
		if node, leader := n.cluster.Names(); handOver && node == leader {
			// A failed transfer of leadership does not keep the node from stopping.
			if err := n.cluster.TransferLeadership(ctx); err != nil {
				n.logger.Warn("leadership transfer failed", "error", err)
			}
		}
		err := n.stopServer(ctx)
		if n.tokens != nil {
			n.tokens.Close()
		}
		n.closeErr = errors.Join(err, n.cluster.Close(ctx))
		n.logger.Info("stopped")
	})
	return n.closeErr
}

// stopServer closes the listener and waits for requests in progress. After the timeout it closes their connections,
// which clients correctly treat as an unknown outcome.
func (n *Node) stopServer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, StopTimeout/2)
	defer cancel()
	n.cluster.EndWaits()
	err := n.server.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		n.logger.Warn("shutdown timed out; closing active connections")
		return n.server.Close()
	}
	return err
}
