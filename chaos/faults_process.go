//go:build unix

package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/lease"
)

func (e episode) kill(ctx context.Context, nodes ...int) error {
	var err error
	for _, i := range nodes {
		err = errors.Join(err, e.cluster.Kill(i))
	}
	e.linger(ctx)
	for _, i := range nodes {
		err = errors.Join(err, e.cluster.Start(i))
	}
	return err
}

func (e episode) killLeader(ctx context.Context) (string, error) {
	i, err := e.leader(ctx)
	if err != nil {
		return "", err
	}
	return e.name(i), e.kill(ctx, i)
}

func (e episode) killFollower(ctx context.Context) (string, error) {
	i, err := e.leader(ctx)
	if err != nil {
		return "", err
	}
	i = e.other(i)
	return e.name(i), e.kill(ctx, i)
}

func (e episode) killAll(ctx context.Context) (string, error) {
	return "all", e.kill(ctx, e.random.Perm(e.cluster.Size())...)
}

func (e episode) pauseNode(ctx context.Context) (string, error) {
	i := e.anyNode(ctx)
	if err := e.cluster.Pause(i); err != nil {
		return "", err
	}
	e.linger(ctx)
	return e.name(i), e.cluster.Resume(i)
}

// stop sends SIGTERM to a node, which must exit with 0.
func (in *injector) stop(i int) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(in.repairCtx), 15*time.Second)
	defer cancel()
	code, err := in.cluster.Stop(ctx, i)
	if err != nil {
		in.violated("process", err.Error())
	} else if code != 0 {
		in.violated("process", fmt.Sprintf("%s exited with code %d on SIGTERM", in.name(i), code))
	}
	return err
}

func (e episode) restart(ctx context.Context) (string, error) {
	i := e.anyNode(ctx)
	return e.name(i), errors.Join(e.stop(i), e.cluster.Start(i))
}

// newAddresses restarts each node in turn at new addresses, without telling the others.
func (e episode) newAddresses(ctx context.Context) (string, error) {
	first := e.random.IntN(e.cluster.Size())
	for k := range e.cluster.Size() {
		if ctx.Err() != nil {
			return fmt.Sprintf("%d nodes", k), nil
		}
		i := (first + k) % e.cluster.Size()
		err := errors.Join(e.stop(i), e.cluster.Move(i), e.cluster.Start(i))
		if err == nil {
			// Wait until the cluster has stored this node's new address, before the next node moves. A restarting node
			// knows only the addresses in its log, and could otherwise find no peer.
			err = e.retry(func() error { return launcher.Healthy(e.repairCtx, e.cluster) })
		}
		if err != nil {
			return e.name(i), err
		}
	}
	return "all", nil
}

// replaceNode removes a node, and adds a node with the same ID and an empty disk.
func (e episode) replaceNode(ctx context.Context) (string, error) {
	i := e.anyNode(ctx)
	return e.name(i), e.replace(i)
}

func (in *injector) replace(i int) error {
	c, err := in.client(i)
	if err != nil {
		return err
	}
	if err := in.retry(func() error {
		err := c.RemoveNode(in.repairCtx, in.name(i))
		if errors.Is(err, &lease.Error{Code: lease.CodeNotFound}) {
			return nil // an earlier attempt has already removed the node
		}
		return err
	}); err != nil {
		return err
	}
	if err := errors.Join(in.cluster.Kill(i), in.cluster.Wipe(i)); err != nil {
		return err
	}
	in.cluster.Joins(i)
	return in.cluster.Start(i)
}

// clockStep changes a node's wall clock by up to 30 days, and then back.
func (e episode) clockStep(ctx context.Context) (string, error) {
	const most = 30 * 24 * time.Hour
	i := e.anyNode(ctx)
	by := time.Duration(e.random.Int64N(int64(2*most)) - int64(most)).Truncate(time.Second)
	if e.random.IntN(2) == 0 {
		by /= 1000
	}
	err := e.cluster.Step(i, by)
	e.linger(ctx)
	return fmt.Sprintf("%s by %v", e.name(i), by), errors.Join(err, e.cluster.Step(i, 0))
}
