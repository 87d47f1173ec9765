package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

const (
	// backupStall is how long a node may stall while it sends a backup. The limit is short because the node reads the
	// state from memory, not from a disk.
	backupStall = 10 * time.Second
	// uploadStall is how long a node may stall while it receives a backup, which it writes to its disk.
	uploadStall = time.Minute
	// restoreTime is how long a node may take to respond after the upload. The node gives up after ten minutes.
	restoreTime = 11 * time.Minute
)

var errStalled = errors.New("the node has stopped responding")

// Backup writes a backup of the cluster's state to w. If stale is set, it is the responding node's own state, which
// is available without a quorum. Backup does not verify the data: use "highwater snapshot inspect" or
// cluster.InspectBackup. It fails if the node sends nothing for 10 s; w then has part of a backup.
func (c *Client) Backup(ctx context.Context, w io.Writer, stale bool) error {
	r := request{method: http.MethodGet, path: "/v1/cluster/backup", patience: adminPatience}
	if stale {
		r.path += "?stale=true"
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	resp, err := c.openStream(ctx, r, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body := readerFunc(func(p []byte) (int, error) {
		defer time.AfterFunc(backupStall, func() { cancel(errStalled) }).Stop()
		n, err := resp.Body.Read(p)
		// Do not mistake a cancellation for the end of the backup. After a cancellation, net/http returns
		// context.Cause(ctx), which can itself be io.EOF.
		if err == io.EOF && ctx.Err() != nil {
			err = ctx.Err()
		}
		return n, err
	})
	if _, err := io.Copy(w, body); err != nil {
		return fmt.Errorf("backup interrupted: %w", stallOr(ctx, err))
	}
	return nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// stallOr returns errStalled if a stall has cancelled ctx, and otherwise err.
func stallOr(ctx context.Context, err error) error {
	if context.Cause(ctx) == errStalled {
		return errStalled
	}
	return err
}

// Restore restores a backup into the cluster. The file can be read only once, so it is sent without retries to a
// node that has just reached the leader. After [lease.ErrOutcomeUnknown] the restore may have happened.
func (c *Client) Restore(ctx context.Context, file io.Reader, r lease.RestoreRequest) (wire.Restored, error) {
	if err := c.findNode(ctx); err != nil {
		return wire.Restored{}, err
	}
	query := url.Values{}
	if r.AtLeast != 0 {
		query.Set("token_floor", r.AtLeast.String())
	}
	if r.OtherCluster {
		query.Set("other_cluster", "true")
	}
	if r.Force {
		query.Set("force", "true")
	}
	sending, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(uploadStall, func() { cancel(errStalled) })
	defer stall.Stop()
	upload := readerFunc(func(p []byte) (int, error) {
		stall.Stop() // pause the node's stall timer while the local file is read
		n, err := file.Read(p)
		if err == nil {
			stall.Reset(uploadStall)
		} else if sending.Err() == nil {
			stall.Reset(restoreTime)
		}
		return n, err
	})
	req := request{
		method: http.MethodPost, path: "/v1/cluster/restore?" + query.Encode(),
		header: http.Header{"Content-Type": {"application/octet-stream"}},
		// NopCloser hides the length, so that an empty file is sent chunked and not taken for a missing body.
		upload: io.NopCloser(upload),
	}
	resp, failed := c.roundTrip(sending, c.route(c.policy.Preferred()), req)
	if failed != nil && context.Cause(sending) == errStalled {
		return wire.Restored{}, req.inDoubt(errStalled.Error()).err
	} else if failed != nil {
		return wire.Restored{}, withContext(ctx, failed.err)
	}
	restored, failed := decodeResponse(req, resp, decode[wire.Restored])
	if failed != nil {
		return wire.Restored{}, withContext(ctx, failed.err)
	}
	return restored, nil
}
