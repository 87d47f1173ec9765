package once

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// fullCluster refuses the first acquire for a quota, and is interrupted during the second.
type fullCluster struct {
	Cluster[lease.Lease]
	hasRefused bool
	interrupt  context.CancelFunc
}

func (c *fullCluster) Acquire(context.Context, lease.AcquireRequest) (lease.Lease, error) {
	if !c.hasRefused {
		c.hasRefused = true
		return lease.Lease{}, lease.ErrTooBusy
	}
	c.interrupt()
	return lease.Lease{}, lease.ErrNoLeader
}

func TestAnInterruptedRecordReportsWhyItWasRetrying(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	err := Record(ctx, &fullCluster{interrupt: interrupt}, lease.AcquireRequest{}, time.Hour)
	if !errors.Is(err, lease.ErrTooBusy) {
		t.Errorf("Record returned %v, want too-busy", err)
	}
}
