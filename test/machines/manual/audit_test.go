package manual

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestNodeStartsWhileTheAuditLogsDiskIsFull(t *testing.T) {
	t.Parallel()
	for name, fill := range testkit.Cases(t, map[string]string{
		"no room to end a line":      "head -c 64k /dev/zero | tr '\\0' x | tee log/other > log/audit",
		"no room to create the file": "touch log/other log/another",
	}, "no room to end a line") {
		t.Run(name, func(t *testing.T) {
			newIsolatedShell(t, "HIGHWATER_ENDPOINTS=http://127.0.0.1:8400").must(`
				mkdir log; mount -t tmpfs -o size=128k,nr_inodes=3 tmpfs log
				` + fill + `
				highwater serve --node-id n1 --data-dir data --initial-cluster n1=127.0.0.1:8401 --audit-log log/audit 2> journal &
				highwater health --wait 1m || ! cat journal
				highwater next lost
				await() { timeout 3m sh -c "until $1; do sleep 0.05; done"; } # both logs are written in the background
				await "grep 'cannot write the audit log.*no space left' journal"
				await "curl -sS $HIGHWATER_ENDPOINTS/metrics | grep -x 'highwater_audit_lost_lines_total [1-9][0-9]*'" # one for each attempt
				rm log/other
				highwater next kept
				await "grep '^{.*sequence.:.kept' log/audit"`)
		})
	}
}
