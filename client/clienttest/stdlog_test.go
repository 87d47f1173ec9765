package clienttest_test

import (
	"log"
	"os"
	"testing"
)

// The package testing replaces os.Stderr later, under -json.
var startsWithStderr = log.Writer() == os.Stderr

func TestImportLeavesTheStandardLoggerAlone(t *testing.T) {
	if !startsWithStderr || log.Flags() != log.LstdFlags {
		t.Errorf("the standard logger writes to a %T with the flags %d, want stderr and %d", log.Writer(), log.Flags(), log.LstdFlags)
	}
}
