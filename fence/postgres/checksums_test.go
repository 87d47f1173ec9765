package postgres

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/internal/versiontest"
)

func TestRoutinesMatchTheirVersion(t *testing.T) {
	versiontest.Check(t, version, checksumChanges, versiontest.Changes(recordedChecksums(version), currentChecksums()))
}

// currentChecksums returns the checksums of the functions in the scripts.
func currentChecksums() map[string]string {
	function := regexp.MustCompile(`(?s)CREATE OR REPLACE FUNCTION fence\.(\w+)\((.*?)\sAS\s\$\$(.*?)\$\$`)
	sums := map[string]string{}
	for _, f := range function.FindAllStringSubmatch(schemaSQL(), -1) {
		clauses := strings.Split(strings.Join(strings.Fields(f[2]), " "), " SET ")
		clauses = slices.DeleteFunc(clauses, func(c string) bool { return strings.HasPrefix(c, "lock_timeout ") })
		sums[f[1]] = checksum(strings.Contains(clauses[0], "SECURITY DEFINER"), clauses[1:], f[3])
	}
	return sums
}
