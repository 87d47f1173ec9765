//go:build unix

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/lease"
)

func (e episode) transfer(ctx context.Context) (string, error) {
	c, err := e.client(-1)
	if err != nil {
		return "", err
	}
	to, err := c.MoveLeader(ctx, "")
	return "to " + to, err
}

// transferDegraded requests a leadership transfer just after a follower has failed, while that follower still counts as
// healthy. The request may be refused. The follower stays down for longer than holdTTL. So if the transfer blocks
// writes until the follower returns, clients lose their leases, which the checker reports.
func (e episode) transferDegraded(ctx context.Context) (string, error) {
	leader, err := e.leader(ctx)
	if err != nil {
		return "", err
	}
	i, to := e.other(leader), ""
	if e.random.IntN(2) == 0 {
		to = e.name(i)
	}
	c, err := e.client(i)
	if err != nil {
		return "", err
	}
	how, fail, repair := "killed", e.cluster.Kill, e.cluster.Start
	if e.random.IntN(2) == 0 {
		how, fail, repair = "paused", e.cluster.Pause, e.cluster.Resume
	}
	if err := fail(i); err != nil {
		return "", err
	}
	result := transferAndOutlast(ctx, c, to)
	return fmt.Sprintf("%s %s; %s", e.name(i), how, result), repair(i)
}

// blockedStderr stops reading the output of all nodes, as a stalled log collector does, and transfers leadership so
// that they have something to log. If a node blocks on its output, clients lose their leases, which the checker
// reports.
func (e episode) blockedStderr(ctx context.Context) (string, error) {
	c, err := e.client(-1)
	if err != nil {
		return "", err
	}
	for i := range e.cluster.Size() {
		defer launcher.BlockLog(e.cluster, i)()
	}
	return "all; " + transferAndOutlast(ctx, c, ""), nil
}

// transferAndOutlast requests a leadership transfer, which may be refused, and describes the result. It returns only
// after more than holdTTL, so that an outage during the transfer would make leases expire.
func transferAndOutlast(ctx context.Context, c *client.Client, to string) string {
	var holding sync.WaitGroup
	holding.Go(func() { pause(ctx, holdTTL+time.Second) })
	request, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	result, err := c.MoveLeader(request, to)
	result = "transfer to " + result
	if err != nil {
		result = "no transfer: " + err.Error()
	}
	holding.Wait()
	return result
}

// restore takes a backup, and restores a random one of the latest backups.
func (e episode) restore(ctx context.Context) (string, error) {
	c, err := e.client(-1)
	if err != nil {
		return "", err
	}
	var backup bytes.Buffer
	if err := c.Backup(ctx, &backup, false); err != nil {
		return "", err
	}
	const keep = 5
	if e.backups = append(e.backups, backup.Bytes()); len(e.backups) > keep {
		e.backups = e.backups[1:]
	}
	e.linger(ctx)
	old := e.random.IntN(len(e.backups))
	r := Record{Client: "faults", Op: OpRestore, Invoke: e.history.Now()}
	_, err = c.Restore(e.repairCtx, bytes.NewReader(e.backups[old]), lease.RestoreRequest{})
	r.Return = e.history.Now()
	var apiErr *lease.Error
	switch {
	case err == nil:
		r.Outcome = OK
	case errors.As(err, &apiErr) && apiErr.Applied != lease.AppliedUnknown:
		r.Outcome, r.Code, r.Detail = Refused, apiErr.Code, apiErr.Detail
	default:
		r.Outcome, r.Detail = Unknown, err.Error()
	}
	e.history.Add(r)
	return fmt.Sprintf("backup %d of %d", old+1, len(e.backups)), err
}
