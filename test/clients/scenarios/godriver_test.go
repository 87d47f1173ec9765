package scenarios

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// goDriver performs instructions with the Go client, inside the test's process.
type goDriver struct {
	t       *testing.T
	client  *client.Client
	holds   map[string]func() (*client.Held, error)
	cancels map[string]func()
	runs    map[string]func(fail bool) (string, error)
	last    *lease.Error // the latest error
}

func newGoDriver(t *testing.T, c *client.Client) goDriver {
	return goDriver{t, c, map[string]func() (*client.Held, error){}, map[string]func(){},
		map[string]func(bool) (string, error){}, new(lease.Error)}
}

func (d goDriver) perform(i instruction) string {
	line, err := d.call(d.t.Context(), i)
	if refusal, ok := errors.AsType[*lease.Error](err); ok {
		*d.last = *refusal
		return fmt.Sprintf("error %s %v %s", refusal.Code, err, refusal.Reason)
	} else if err != nil {
		return err.Error()
	}
	return line
}

func (d goDriver) call(ctx context.Context, i instruction) (string, error) {
	switch i.Op {
	case "hold", "once":
		r := lease.AcquireRequest{
			Resource: i.Name, Holder: i.Holder, Metadata: i.Metadata,
			Limit: i.Limit, MinHold: time.Duration(i.MinHoldMS) * time.Millisecond,
			TTL: time.Duration(i.TTLMS) * time.Millisecond, Wait: time.Duration(i.WaitMS) * time.Millisecond,
			Replacing: lease.Token(i.Token), MaxHold: time.Duration(i.MaxHoldMS) * time.Millisecond,
		}
		if i.WaitMS < 0 {
			r.Wait = client.WaitForever
		}
		ctx, cancel := context.WithCancel(ctx)
		d.cancels[i.ID] = cancel
		if i.Op == "once" {
			d.startRun(ctx, i, r)
			return "started", nil
		}
		d.holds[i.ID] = sync.OnceValues(func() (*client.Held, error) { return d.client.Hold(ctx, r) })
		go d.holds[i.ID]()
		return "started", nil
	case "cancel":
		d.cancels[i.ID]()
		_, _ = d.holds[i.ID]()
		return "cancelled", nil
	case "finish":
		return d.runs[i.ID](i.Name == "failure")
	case "reserve":
		grant, err := d.client.Acquire(ctx, lease.AcquireRequest{
			Resource: i.Name, Holder: i.Holder, Metadata: i.Metadata, TTL: time.Duration(i.TTLMS) * time.Millisecond,
		})
		return fmt.Sprint("held ", grant.Token), err
	case "release":
		err := d.client.Release(ctx, lease.ReleaseRequest{Resource: i.Name, Token: lease.Token(i.Token)})
		if errors.Is(err, lease.ErrLeaseLost) { // only Go reports a reservation that has expired
			err = nil
		}
		return "released", err
	case "get":
		l, err := d.client.Get(ctx, i.Name)
		if errors.Is(err, lease.ErrNotHeld) {
			return "free", nil
		}
		return fmt.Sprintf("held %d %s %s", l.Token, l.Holder, cmp.Or(string(l.Metadata), "null")), err
	case "next":
		values, err := d.client.Next(ctx, lease.NextRequest{Name: i.Name, Count: i.Count})
		return fmt.Sprintf("values %d %d", values.First, values.Last), err
	case "ensure":
		return "ensured", d.client.EnsureSequence(ctx, i.Name, lease.Token(i.Above))
	case "segment":
		return "segment " + lease.NameSegment(i.Name), nil
	case "revoke":
		clienttest.Revoke(d.t, d.client, i.Name)
		return "revoked", nil
	case "take_over":
		rival := clienttest.TakeOver(d.t, d.client, i.Name)
		if slot, ok := rival.Slot(); ok {
			return fmt.Sprint("held ", rival.Token(), " slot ", slot), nil
		}
		return fmt.Sprint("held ", rival.Token(), " slot none"), nil
	case "problem":
		fields, err := json.Marshal(wire.FromError(d.last))
		return string(fields), err
	}
	held, err := d.holds[i.ID]()
	switch {
	case err != nil:
		return "", err
	case i.Op == "granted":
		return fmt.Sprint("held ", held.Token()), nil
	case i.Op == "slot":
		if slot, ok := held.Slot(); ok {
			return fmt.Sprint("slot ", slot, " ", held.Lease().Resource), nil
		}
		return "slot none " + held.Lease().Resource, nil
	case i.Op == "progress":
		held.Progress()
		return "progressed", nil
	case i.Op == "lost":
		<-held.Context().Done()
		return "lost", nil
	}
	return "done", errors.Join(context.Cause(held.Context()), held.Close())
}

func (d goDriver) startRun(ctx context.Context, i instruction, r lease.AcquireRequest) {
	failure, entered, outcome := errors.New("failed"), make(chan *client.Held, 1), make(chan error, 1)
	returned := sync.OnceValues(func() (bool, error) {
		defer close(entered)
		return d.client.RunOnce(ctx, r, i.Run, func(held *client.Held) error { entered <- held; return <-outcome })
	})
	go returned()
	d.holds[i.ID] = sync.OnceValues(func() (*client.Held, error) {
		if held := <-entered; held != nil {
			return held, nil
		}
		_, err := returned()
		return nil, cmp.Or(err, errors.New("skipped"))
	})
	d.runs[i.ID] = func(fail bool) (string, error) {
		outcome <- map[bool]error{true: failure}[fail]
		ran, err := returned()
		return map[bool]string{true: "ran", false: "skipped"}[ran], err
	}
}
