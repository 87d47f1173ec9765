//go:build slow

package orms

import (
	"database/sql"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/uptrace/bun/driver/pgdriver"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/internal/pgtest"
)

// A log that cannot be opened gives the same panic as one on a disk that has turned read-only.
func TestPgdriverReportsAPanicDuringTheCommitAsAnUnknownOutcome(t *testing.T) {
	server := pgtest.Start(t, "restart_after_crash=off")
	admin := server.Connect(t, "postgres", "postgres")
	db := sql.OpenDB(pgdriver.NewConnector(pgdriver.WithDSN(server.TCPURL("postgres")), pgdriver.WithInsecure(true)))
	defer db.Close()
	_, err := admin.Exec(t.Context(), invoices)
	must(t, err)
	_, err = postgres.Install(t.Context(), admin, postgres.InstallOptions{Table: "invoices", Resource: resource})
	must(t, err)
	err = fence.InTx(holding(t, "invoices/1", 41), db, nil, func(tx *sql.Tx) error {
		_, err := tx.Exec("UPDATE invoices SET amount = 107 WHERE id = 1; SELECT pg_switch_wal()")
		must(t, err)
		var data string
		must(t, tx.QueryRow("SHOW data_directory").Scan(&data))
		t.Cleanup(func() { os.Chmod(data+"/pg_wal", 0o700) })
		return os.Chmod(data+"/pg_wal", 0)
	})
	if !errors.Is(err, lease.ErrOutcomeUnknown) || !strings.Contains(err.Error(), "42501") {
		t.Errorf("InTx returned %v, want an unknown outcome that was caused by 42501", err)
	}
}
