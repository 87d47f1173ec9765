//go:build unix

package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/launcher"
)

// healLater heals the network when the fault has lasted long enough. It also returns err, the result of breaking the
// network.
func (e episode) healLater(ctx context.Context, err error) error {
	e.linger(ctx)
	return errors.Join(err, e.cluster.Heal())
}

// isolateMinority cuts off a minority that does not include the leader.
func (e episode) isolateMinority(ctx context.Context) (string, error) {
	i, err := e.leader(ctx)
	if err != nil {
		return "", err
	}
	var side []int
	for _, k := range e.random.Perm(e.cluster.Size()) {
		if k != i && len(side) < (e.cluster.Size()-1)/2 {
			side = append(side, k)
		}
	}
	return fmt.Sprintf("minority of %d isolated", len(side)), e.healLater(ctx, e.cluster.Split(side...))
}

func (e episode) isolateLeader(ctx context.Context) (string, error) {
	i, err := e.leader(ctx)
	if err != nil {
		return "", err
	}
	return e.name(i), e.healLater(ctx, e.cluster.Split(i))
}

// oneWay drops either all traffic to a node or all traffic from it.
func (e episode) oneWay(ctx context.Context) (string, error) {
	i, deaf := e.anyNode(ctx), e.random.IntN(2) == 0
	var err error
	for k := range e.cluster.Size() {
		switch {
		case k == i:
		case deaf:
			err = errors.Join(err, e.cluster.Cut(k, i))
		default:
			err = errors.Join(err, e.cluster.Cut(i, k))
		}
	}
	if deaf {
		return e.name(i) + " cannot receive", e.healLater(ctx, err)
	}
	return e.name(i) + " cannot send", e.healLater(ctx, err)
}

// bridge cuts all links except those of one node.
func (e episode) bridge(ctx context.Context) (string, error) {
	i := e.anyNode(ctx)
	var err error
	for a := range e.cluster.Size() {
		for b := range e.cluster.Size() {
			if a != b && a != i && b != i {
				err = errors.Join(err, e.cluster.Cut(a, b))
			}
		}
	}
	return e.name(i), e.healLater(ctx, err)
}

// flapping isolates and reconnects a node repeatedly.
func (e episode) flapping(ctx context.Context) (string, error) {
	i := e.anyNode(ctx)
	for range 4 + e.random.IntN(8) {
		if err := e.cluster.Split(i); err != nil {
			return "", err
		}
		pause(ctx, time.Duration(e.random.IntN(500))*time.Millisecond)
		if err := e.cluster.Heal(); err != nil {
			return "", err
		}
		pause(ctx, time.Duration(e.random.IntN(200))*time.Millisecond)
	}
	return e.name(i), nil
}

func (e episode) delay(ctx context.Context) (string, error) {
	by := time.Duration(5+e.random.IntN(100)) * time.Millisecond
	launcher.ConfigOf(e.cluster).Links.Delay(by)
	return by.String(), e.healLater(ctx, nil)
}

// thinLink limits a node's bandwidth. Half of the time the node is isolated first, so that it has to catch up.
func (e episode) thinLink(ctx context.Context) (string, error) {
	i, megabits := e.anyNode(ctx), 1+e.random.Int64N(10)
	detail := fmt.Sprintf("%s, %d Mbit/s", e.name(i), megabits)
	if e.random.IntN(2) == 0 {
		detail += " after a partition"
		if err := e.healLater(ctx, e.cluster.Split(i)); err != nil {
			return detail, err
		}
	}
	launcher.Throttle(launcher.ConfigOf(e.cluster).Links, e.name(i), megabits*1e6)
	e.linger(ctx)
	return detail, e.healLater(ctx, nil)
}

func (e episode) loss(ctx context.Context) (string, error) {
	percent := 5 + e.random.IntN(30)
	return fmt.Sprintf("%d%%", percent), e.healLater(ctx, launcher.ConfigOf(e.cluster).Network.Lose(percent))
}

func (e episode) duplication(ctx context.Context) (string, error) {
	percent := 5 + e.random.IntN(95)
	return fmt.Sprintf("%d%%", percent), e.healLater(ctx, launcher.ConfigOf(e.cluster).Network.Double(percent))
}
