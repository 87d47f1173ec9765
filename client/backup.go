package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Backup writes a backup of the cluster's state to w. If stale is set, it is the responding node's own state, which
// is available without a quorum. Backup does not verify the data: use "highwater snapshot inspect" or
// cluster.InspectBackup.
func (c *Client) Backup(ctx context.Context, w io.Writer, stale bool) error {
	r := request{method: http.MethodGet, path: "/v1/cluster/backup", patience: adminPatience}
	if stale {
		r.path += "?stale=true"
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	resp, err := c.openStream(ctx, r, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("backup interrupted: %w", err)
	}
	return nil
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
	req := request{
		method: http.MethodPost, path: "/v1/cluster/restore?" + query.Encode(),
		header: http.Header{"Content-Type": {"application/octet-stream"}},
		// NopCloser hides the length, so that an empty file is sent chunked and not taken for a missing body.
		upload: io.NopCloser(file),
	}
	resp, failed := c.roundTrip(ctx, c.endpoints[c.preferred.Load()], req)
	if failed != nil {
		return wire.Restored{}, withContext(ctx, failed.err)
	}
	restored, failed := decodeResponse(req, resp, decode[wire.Restored])
	if failed != nil {
		return wire.Restored{}, withContext(ctx, failed.err)
	}
	return restored, nil
}
