package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/tlserror"
	"github.com/highwater/highwater/lease"
)

// healthInterval is the pause between the attempts of health --wait.
const healthInterval = 200 * time.Millisecond

const certificateHint = "a certificate was rejected; check --tls-ca, --tls-cert and the nodes' API certificates"

type health struct {
	clientFlags
	Cluster bool `env:"-" help:"Check the whole cluster, through every endpoint. Exit with 0 if it is healthy, so that one node can safely stop, 1 if it is degraded or too short of memory for new leases, and 69 if it cannot grant."`
	// Wait has no environment variable, because HIGHWATER_WAIT may be set for acquire and lock.
	Wait time.Duration `default:"0s" env:"-" help:"How long to wait for the node to become ready, or the cluster healthy, as after a start (up to 24h)."`
}

// Validate is called by kong.
func (h *health) Validate() error { return checkWait(h.Wait) }

// Run checks a node's readiness or the cluster's health. Without --cluster it asks only the first endpoint, so that one
// container's health check does not depend on another container.
func (h *health) Run(ctx context.Context, c *client.Client, out *streams) error {
	if h.Cluster {
		return h.runCluster(ctx, c, out)
	}
	ready := func() error {
		ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
		defer cancel()
		return c.Ready(ctx)
	}
	end, err := time.Now().Add(h.Wait), ready()
	for ; err != nil && time.Now().Before(end); err = ready() {
		if err := sleep(ctx, healthInterval); err != nil {
			return err
		}
	}
	needsHint := errors.Is(err, lease.ErrNoLeader) && remedy(err) == "" && !out.JSON
	switch {
	case needsHint && tlserror.RejectedCertificate(err) != nil:
		return hint.With(err, certificateHint)
	case needsHint && h.Wait == 0:
		return hint.With(err, "a node that has just started needs a few seconds: add --wait 1m")
	case err != nil:
		return err
	}
	return out.print(map[string]bool{"ready": true}, func(w io.Writer) { fmt.Fprintln(w, "ready") })
}

// sleep waits for d. It returns early, with an error, if ctx ends.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
