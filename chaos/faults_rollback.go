//go:build unix

package chaos

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/freeport"
	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/lease"
)

const (
	// replacementTime is how much of the run must be left to roll back the data directories of all nodes but one. The
	// node that keeps its newer data may diverge from the others, and must then be replaced.
	replacementTime = 15 * time.Second
	// quarantineTime is enough for a node to find that its state differs. Nodes compare their digests every second.
	quarantineTime = 3 * time.Second
)

// rollback copies the data directories, lets the cluster issue a token and a sequence value, and puts the copies of all
// nodes, or of all but one, back. The next token and value must be larger.
//
// The workloads cannot reach the cluster in between. So they lose nothing, and all checks of their history still apply.
func (e episode) rollback(ctx context.Context) (string, error) {
	spared := -1
	end, _ := ctx.Deadline()
	if e.random.IntN(2) == 0 && e.cluster.Size() > 2 && time.Until(end) > replacementTime {
		spared = e.random.IntN(e.cluster.Size())
	}
	return e.rollBackAllBut(ctx, spared)
}

// rollBackAllBut is rollback with one node that keeps its data, or none if spared is -1.
func (e episode) rollBackAllBut(ctx context.Context, spared int) (string, error) {
	c := e.cluster
	// Take a first value, so that the sequence exists in the copies of the data directories.
	if _, err := e.issue(c.Endpoints()); err != nil {
		return "", err
	}
	if v, err := c.View(ctx, 0); err != nil || lease.Token(v.Floor) > lease.AutoFloor(time.Now().Unix()) {
		return "skipped, because the floor may be ahead of the clock", nil
	}
	copies, err := os.MkdirTemp(launcher.ConfigOf(c).Dir, "volumes")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(copies)
	lost, err := e.issueAfterCopying(copies)
	if err != nil {
		return "", errors.Join(err, c.StartAll())
	}
	detail := "all"
	if spared >= 0 {
		detail = "all but " + e.name(spared)
	}
	for i := range c.Size() {
		if i != spared {
			err = errors.Join(err, c.Wipe(i), copyDir(c.DataDir(i), filepath.Join(copies, e.name(i))))
		}
	}
	if err = errors.Join(err, c.StartAll()); err != nil {
		return detail, err
	}
	next, err := e.issue(c.Endpoints())
	if err == nil && next.token <= lost.token {
		e.violated("I1", fmt.Sprintf("token %d follows %d after a rollback", next.token, lost.token))
	}
	if err == nil && next.value <= lost.value {
		e.violated("I8", fmt.Sprintf("value %d follows %d after a rollback", next.value, lost.value))
	}
	if spared >= 0 {
		if i := e.awaitQuarantine(); i >= 0 {
			return fmt.Sprintf("%s; %s was quarantined and replaced", detail, e.name(i)), errors.Join(err, e.replace(i))
		}
	}
	return detail, err
}

// awaitQuarantine returns the node that has stopped serving because its state diverged, or -1 once all nodes have
// stayed ready for quarantineTime.
//
// A rollback replaces the data directories of all nodes, or of all but one, with earlier copies. The node that kept its
// newer data must not serve unless it wins the election. If it wins, a rolled-back node may diverge instead: that node
// may have led briefly, in a term that both logs use, and so have entries of both. Only the comparison of state digests
// reveals that, which takes a moment.
func (in *injector) awaitQuarantine() int {
	for readySince := time.Now(); time.Since(readySince) < quarantineTime && in.repairCtx.Err() == nil; {
		for i := range in.cluster.Size() {
			if err := in.cluster.Ready(in.repairCtx, i); err != nil {
				if strings.Contains(err.Error(), in.name(i)+" has diverged") {
					return i
				}
				readySince = time.Now()
			}
		}
		pause(in.repairCtx, 50*time.Millisecond)
	}
	return -1
}

// issued is a token and a sequence value.
type issued struct{ token, value lease.Token }

func (in *injector) issue(endpoints []string) (got issued, _ error) {
	c, err := client.New(client.Config{Endpoints: endpoints})
	if err != nil {
		return got, err
	}
	defer c.Close()
	err = in.retry(func() error {
		l, err := c.Acquire(in.repairCtx, lease.AcquireRequest{
			Resource: fmt.Sprint("rollback/", in.history.Now()), Holder: "faults", TTL: time.Second,
		})
		if err != nil {
			return err
		}
		r, err := c.Next(in.repairCtx, lease.NextRequest{Name: "rollback", Count: 1})
		got = issued{l.Token, r.Last}
		return err
	})
	return got, err
}

// issueAfterCopying kills all nodes and copies their directories. It then runs them at API addresses that the workloads
// do not know, until they have issued a token and a sequence value, and kills them again. It returns that token and
// value, which the copies lack.
func (in *injector) issueAfterCopying(copies string) (lost issued, err error) {
	c := in.cluster
	ports, err := freeport.Pick(c.Size())
	for i := range c.Size() {
		err = errors.Join(err, c.Kill(i), copyDir(filepath.Join(copies, in.name(i)), c.DataDir(i)))
	}
	if err != nil {
		return lost, err
	}
	var endpoints []string
	for i := range c.Size() {
		host, _, _ := net.SplitHostPort(c.Addr(i))
		addr := net.JoinHostPort(host, fmt.Sprint(ports[i]))
		endpoints, err = append(endpoints, "http://"+addr), errors.Join(err, launcher.StartAt(c, i, addr))
	}
	if err == nil {
		lost, err = in.issue(endpoints)
	}
	for i := range c.Size() {
		err = errors.Join(err, c.Kill(i))
	}
	return lost, err
}

// copyDir copies a directory. It syncs the copy, because the next fault may be a simulated power cut.
func copyDir(to, from string) error {
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return err
	}
	sync := func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	}
	return errors.Join(filepath.WalkDir(to, sync), sync(filepath.Dir(to), nil, nil))
}
