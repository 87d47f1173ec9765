package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/internal/hint"
)

// ErrReadOnly means that the server is a standby, or that the session is read-only. Nothing was changed.
var ErrReadOnly = errors.New("the database is read-only")

// CheckWritable returns [ErrReadOnly] unless the connection can write. Every function of this package that writes makes
// this check first.
func CheckWritable(ctx context.Context, conn *pgx.Conn) error {
	var standby, readOnly bool
	err := conn.QueryRow(ctx,
		"select pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('transaction_read_only')::pg_catalog.bool",
	).Scan(&standby, &readOnly)
	switch {
	case standby:
		return hint.With(fmt.Errorf("%w, because the server is a standby", ErrReadOnly), "use the primary's address")
	case readOnly:
		return hint.With(fmt.Errorf("%w, because default_transaction_read_only is on", ErrReadOnly),
			"check the address, the database and the role")
	}
	return err
}
