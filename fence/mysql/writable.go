package mysql

import (
	"context"
	"database/sql"
	"errors"

	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
)

// ErrReadOnly means that the server has read_only set, as a replica does. Nothing was changed.
var ErrReadOnly = hint.With(errors.New("the server is read-only, so it may be a replica"),
	"use the primary's address; if this server has been promoted, first run SET GLOBAL read_only = OFF")

// CheckWritable returns [ErrReadOnly] if the server has read_only set. The server itself lets an administrator write
// regardless, and a replica that differs from its primary soon stops replicating. Every function of this package that
// writes makes this check.
func CheckWritable(ctx context.Context, db *sql.DB) error { return writable(ctx, db) }

func writable(ctx context.Context, q sqlrows.Querier) error {
	// Read the setting as text, because newer versions of MariaDB report a name, such as OFF, instead of 0 or 1.
	values, err := sqlrows.Texts(ctx, q, "SELECT @@GLOBAL.read_only")
	if err == nil && values[0] != "0" && values[0] != "OFF" {
		return ErrReadOnly
	}
	return err
}
