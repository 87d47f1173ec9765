package httpapi

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

var backupRoutes = []route{
	newRoute("GET /v1/cluster/backup", mayAdminister, backup),
	newRoute("POST /v1/cluster/restore", mayAdminister, restore),
}

const (
	// transferStall is how long the transfer of a backup may stall. Its total time is unlimited.
	transferStall = 30 * time.Second
	// restoreTime limits the time to write the response to a restore.
	restoreTime = 10 * time.Minute
)

// backup streams a backup of the state. Whoever reads the backup verifies the checksum at its end.
var backup = operation[bool, none]{
	query: []string{"stale"},
	parse: func(q *request) (bool, error) { return flag(q.query, "stale") },
	call: func(q *request, stale bool) (none, error) {
		to := &backupWriter{api: q.api, key: q.key, w: q.w}
		if q.Method == http.MethodHead {
			to.begin()
			return none{}, nil
		}
		err := q.api.authority.Backup(q.Context(), to, stale)
		// Write the audit line here instead of in an audit function. A backup that fails midway panics to abort the
		// connection, and an audit function would then not run.
		if q.api.audit != nil {
			q.audit(Change{Action: "backup"}, err)
		}
		// Abort the connection, so that the client does not mistake a partial backup for a complete response.
		if err != nil && to.begun {
			q.api.logger.Warn("backup transfer interrupted", "error", err)
			panic(http.ErrAbortHandler)
		}
		return none{}, err
	},
}

// backupWriter starts the response at its first write, and fails once its API key is revoked.
type backupWriter struct {
	api   *api
	key   *auth.Key
	w     http.ResponseWriter
	begun bool
}

func (b *backupWriter) begin() {
	b.begun = true
	b.api.setHeaders(b.w.Header(), []string{"application/octet-stream"}, "")
	b.w.WriteHeader(http.StatusOK)
}

func (b *backupWriter) Write(p []byte) (int, error) {
	if b.key.Revoked().Err() != nil {
		return 0, errRevoked
	}
	if !b.begun {
		b.begin()
	}
	if err := http.NewResponseController(b.w).SetWriteDeadline(time.Now().Add(transferStall)); err != nil {
		return 0, err
	}
	return b.w.Write(p)
}

// restore takes a backup of any size as its body.
var restore = operation[lease.RestoreRequest, wire.Restored]{
	query:       []string{"token_floor", "other_cluster", "force"},
	streamsBody: true,
	parse: func(q *request) (r lease.RestoreRequest, err error) {
		if r.OtherCluster, err = flag(q.query, "other_cluster"); err != nil {
			return r, err
		}
		if r.Force, err = flag(q.query, "force"); err != nil {
			return r, err
		}
		if floor := q.query.Get("token_floor"); q.query.Has("token_floor") && floor != "auto" {
			if r.AtLeast, err = lease.ParseToken("token_floor", floor); err != nil {
				return r, lease.BadRequest("token_floor",
					"must be auto or an integer from 1 to %d", int64(lease.MaxToken))
			}
		}
		if q.ContentLength == 0 {
			return r, lease.BadRequest("file", "is missing: the body must be a backup")
		}
		return r, nil
	},
	call: func(q *request, r lease.RestoreRequest) (wire.Restored, error) {
		control := http.NewResponseController(q.w)
		if err := control.SetWriteDeadline(time.Now().Add(24 * time.Hour)); err != nil {
			return wire.Restored{}, err
		}
		done, err := q.api.authority.Restore(q.Context(), &restoreReader{q.Body, q.key, control}, r)
		_ = control.SetWriteDeadline(time.Now().Add(restoreTime)) // fails only if the client has disconnected
		return wire.FromRestored(done), err
	},
	audit: func(q *request, _ lease.RestoreRequest, done wire.Restored, err error) {
		q.audit(Change{Action: "restore", Token: done.Floor}, err)
	},
}

// restoreReader extends the deadline while the body advances, and fails once its API key is revoked.
type restoreReader struct {
	body    io.Reader
	key     *auth.Key
	control *http.ResponseController
}

func (r *restoreReader) Read(p []byte) (int, error) {
	if err := r.control.SetReadDeadline(time.Now().Add(transferStall)); err != nil {
		return 0, err
	}
	n, err := r.body.Read(p)
	if r.key.Revoked().Err() != nil {
		return 0, errRevoked
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = errors.New("the request body is incomplete")
	}
	return n, err
}

// flag parses a boolean query parameter. A parameter without a value is true.
func flag(values url.Values, name string) (bool, error) {
	switch {
	case !values.Has(name), values.Get(name) == "false":
		return false, nil
	case values.Get(name) == "true", values.Get(name) == "":
		return true, nil
	}
	return false, lease.BadRequest(name, "must be true or false")
}
