package testkit

import (
	"encoding/csv"
	"strconv"
	"strings"
	"testing"
)

// CommitError is an error that a database can return for COMMIT, as listed in clients/testdata/commit-errors.csv.
type CommitError struct {
	State    string
	Number   uint16
	Severity string // PostgreSQL's severity, or empty
	Unknown  bool   // the transaction may have committed
}

// CommitErrors returns the errors that clients/testdata/commit-errors.csv lists for source, "postgresql" or "mysql".
func CommitErrors(t testing.TB, source string) []CommitError {
	t.Helper()
	reader := csv.NewReader(strings.NewReader(Read(t, "clients/testdata/commit-errors.csv")))
	reader.Comment = '#'
	rows, err := reader.ReadAll()
	Must(t, err)
	var found []CommitError
	for _, row := range rows {
		if row[0] == source {
			number, err := strconv.ParseUint(row[2], 10, 16)
			Must(t, err)
			found = append(found, CommitError{row[1], uint16(number), row[4], row[3] == "unknown"})
		}
	}
	if len(found) == 0 {
		t.Fatalf("commit-errors.csv has no row for %q", source)
	}
	return found
}
