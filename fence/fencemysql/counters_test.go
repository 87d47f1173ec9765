package fencemysql

import (
	"os"
	"strings"
	"testing"
)

// Released clients depend on this list too, so the guard cannot change it.
func TestGuardLeavesOutTheSameCounters(t *testing.T) {
	guard, err := os.ReadFile("../mysql/sql/claims.sql")
	if err != nil {
		t.Fatal(err)
	}
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	if want := "NOT IN (" + oneLine(harmlessCounters) + ")"; !strings.Contains(oneLine(string(guard)), want) {
		t.Errorf("fence.current_transaction lacks the condition %s", want)
	}
}
