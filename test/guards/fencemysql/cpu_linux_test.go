package fencemysql_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/internal/testkit"
)

// BenchmarkServerCPU compares the server's CPU time for one guarded update through InTx with that for BEGIN,
// take_over, the update and COMMIT. The two alternate, so that the machine's load affects both.
func BenchmarkServerCPU(b *testing.B) {
	db := guarded(b)
	number += 10
	ctx := fence.WithToken(b.Context(), fence.Token{Resource: "invoices/C-7", Number: number, Holder: "worker"})
	update := func(tx *sql.Tx) error {
		_, err := tx.Exec("UPDATE invoices SET amount = amount + 1 WHERE id = 'C-7'")
		return err
	}
	clock := serverClock(b, db)
	measure := func(transaction func() error) float64 {
		start := clock()
		testkit.Must(b, transaction())
		return float64((clock() - start).Microseconds())
	}
	var plain, helper float64
	for b.Loop() {
		plain += measure(func() error {
			tx, err := db.Begin()
			testkit.Must(b, err)
			_, err = tx.Exec(fmt.Sprintf("CALL fence.take_over('invoices/C-7', %d, 'worker')", number))
			return errors.Join(err, update(tx), tx.Commit())
		})
		helper += measure(func() error { return fencemysql.InTx(ctx, db, nil, update) })
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(plain/float64(b.N), "plain-µs")
	b.ReportMetric(helper/float64(b.N), "InTx-µs")
	b.ReportMetric(helper/plain, "ratio")
}

// serverClock returns a function that reads the CPU time of the server's process.
func serverClock(b testing.TB, db *sql.DB) func() time.Duration {
	var file string
	testkit.Must(b, db.QueryRow("SELECT @@pid_file").Scan(&file))
	text, err := os.ReadFile(file)
	testkit.Must(b, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	testkit.Must(b, err)
	return func() time.Duration {
		var now unix.Timespec
		testkit.Must(b, unix.ClockGettime(int32(^pid<<3|2), &now)) // the ID that clock_getcpuclockid(3) returns
		return time.Duration(now.Nano())
	}
}
