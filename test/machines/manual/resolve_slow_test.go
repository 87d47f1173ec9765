//go:build slow

package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// readerFunctions look up what a reader copies from the application's data or from a command's output.
const readerFunctions = `
unused_value() { echo $(($(awk '$1 == "invoice-numbers" {print $2}' issued | sort -n | tail -n 1) + 100)) | tee start; }
diverged_token() { await "highwater node list | grep -oE 'its last token is [0-9]+'"; tail -n 1 awaited | tr -dc 0-9; }
sequences() {
  echo --sequence receipts=$(($(awk '$1 == "receipts" {print $2}' issued | sort -n | tail -n 1) + 10))
  [ -n "$FORGET" ] || echo --sequence invoice-numbers=$(unused_value)
}
`

// expire shortens a node's certificate on its machine and in the directory, as if it had been issued long ago.
const expire = `
expire() {
  sabotage certificate cluster/$1/$1.crt cluster/certs/ca.{crt,key}
  cp cluster/$1/$1.crt $1/etc
}
`

// asReader changes a command as a reader would, who copies numbers, confirms, and is slower than the application.
func asReader(heading, command string) string {
	if heading == "One node has diverged" && command == "highwater node list" {
		return "DIVERGED=$(diverged_token); " + command
	}
	for _, change := range [][2]string{
		{`^highwater health --cluster --wait 30s$`, `$0 || [ $$? = "$$DOWN" ]`},
		{`--token \d+`, "--token $$TOKEN"},
		{`--to \d+`, "--to $$((TOKEN + 1))"},
		{`--at-least \d+`, "--at-least $$DIVERGED"},
		{`(restore current --token-floor) \d+`, "$1 $$FLOOR"},
		{`snapshot restore|finish-recovery`, "$0 --yes"},
		{`^highwater init .* n1=10.0.0.7.*`, "$0 --yes"},
		{`^highwater apply .*--recover`, "$0 $$APPLY_WITH"},
		{`^ssh n3 highwater recover`, "$0 $$RECOVER_WITH"},
		{`'highwater recover`, `$0 '"$$RECOVER_WITH $${LAST:+--token-floor $$((LAST + 1))}"'`},
		{`(?s)^ssh -t n3 .*`, "$0 > recovered"},
		{`^REPLACES=\S+`, "REPLACES=$$(grep -oE 'HIGHWATER_REPLACES=[0-9a-f,]+' recovered)"},
		{`^for f in cluster/`, "[ ! -d cluster ] || $0"},
		{`--sequence \S+`, "$$(sequences)"},
		{`(sequence start \S+) 20000`, `$1 $$(unused_value)`},
		{`^.*(snapshot restore|floor --at-least|sequence start|finish-recovery|highwater resume|--recover)`, "retried; $0"},
	} {
		command = regexp.MustCompile(change[0]).ReplaceAllString(command, change[1])
	}
	return command
}

func (i incident) needsRelease() bool { return strings.Contains(i.cause, "highwater-old") }

// resolve causes each incident in turn in one cluster, and follows the page while an application keeps retrying.
func resolve(t *testing.T, incidents ...incident) {
	resolveAs(t, func(_ *shell, heading, command string) string { return asReader(heading, command) }, incidents...)
}

// resolveAs is resolve for a reader who changes the commands in other ways.
func resolveAs(t *testing.T, reader func(sh *shell, heading, command string) string, incidents ...incident) {
	sh := newMachines(t)
	if slices.ContainsFunc(incidents, incident.needsRelease) {
		sh.addRelease(testbin.Latest())
	}
	handMade := strings.HasSuffix(incidents[0].name, byHand)
	if handMade {
		sh.setUpByHand()
	} else {
		sh.setUpWithInit()
	}
	sh.defineCopy("Update and copy")
	sh.must("highwater fence install file:invoices" + readerFunctions + expire)
	for _, incident := range incidents {
		t.Log("incident:", incident.name)
		sh.must(incident.cause + "\nhighwater fence raise file:invoices --to ${MARK:-$TOKEN}")
		for heading := range strings.SplitSeq(incident.headings, " > ") {
			sh.follow(pageOf(heading), []string{heading}, func(heading, command string) string { return reader(sh, heading, command) })
		}
		sh.must("served\n" + incident.check + "\nTOKEN=$NEXT")
		sh.checkNothingRepeats()
	}
}
