//go:build slow

package manual

import (
	"strings"
	"testing"
)

// slipFunctions are the mistakes. still_paused fails if the application has got a number since the nodes were stopped.
// kill_often kills a command ever later, and calls after_kill each time, until the command ends by itself.
const slipFunctions = `
numbers() { grep -cE '^[a-z-]+ [0-9]+$' issued; }
still_paused() { retried; [ "$(numbers)" = "$STOPPED_AT" ]; }
responds() { curl -fsS --cacert "$HIGHWATER_TLS_CA" https://10.0.0.$1:8400/livez; }
survivor_ready() { await highwater health --endpoints https://10.0.0.3:8400; }
crash_survivor() { machine run n3 systemctl kill --signal KILL highwater; stop 3; start 3; survivor_ready; }
kill_often() {
  local ms status
  for ((ms = 10; ; ms += ms / 3)); do
    status=0; timeout --foreground -s KILL ${ms}e-3 "$@" || status=$?
    [ $status = 137 ] || break
    after_kill
  done
  [ $ms -gt 10 ]
}
`

// slip is what happens before the steps that recover and finish, and after the last. BACKUP is set during a rebuild.
type slip struct{ name, beforeRecover, beforeFinish, atTheEnd string }

var slips = []slip{
	{
		name:         "the survivor restarts",
		beforeFinish: "survivor_ready; crash_survivor; still_paused; highwater finish-recovery --yes $(sequences); crash_survivor",
		atTheEnd:     "served; crash_survivor",
	},
	{
		name: "the others start before the recovery",
		beforeRecover: `start 1 2; await responds 1; still_paused
			[ "$BACKUP" ] || { ssh n3 highwater recover --pause --data-dir /var/lib/highwater --node-id n3 2>&1 | grep 'still running'; stop 1 2; }`,
	},
	{
		name: "the others start before the recovery is finished",
		beforeFinish: `start 1 2; await "logged n3 'could end the pause'"; still_paused
			crash_survivor; await healthy 2`,
	},
	{
		name:         "another node starts with its old data",
		beforeFinish: `survivor_ready; cp -a old-data n1/lib/highwater; start 1; still_paused; stop 1; [ -z "$BACKUP" ] || rm -r n1/lib/highwater`,
	},
	{
		name: "each command is killed and repeated",
		// A node that is started on what a killed command has left must issue nothing.
		beforeRecover: `after_kill() {
				[ -e n3/lib/highwater/stable.db ] || return 0
				start 3; await '! machine run n3 systemctl is-active highwater || responds 3'
				still_paused; stop 3
			}
			kill_often highwater recover --pause --yes --data-dir n3/lib/highwater --node-id n3 ${BACKUP:+--from-backup rescued}
			[ -z "$BACKUP" ] || rm -r n3/lib/highwater`,
		beforeFinish: `survivor_ready; still_paused; after_kill() { :; }
			kill_often highwater finish-recovery --resume --yes --guard file:invoices $(sequences); served; RESUMED=1`,
		atTheEnd: `eval "$START_OTHERS"`,
	},
}

func (s slip) read(sh *shell, heading, command string) string {
	command = asReader(heading, command)
	switch {
	case strings.HasPrefix(command, "ssh -t n3"):
		sh.must("retried; STOPPED_AT=$(numbers)\n" + s.beforeRecover)
	case strings.Contains(command, "finish-recovery"):
		sh.must(s.beforeFinish + "\n[ \"$RESUMED\" ] || still_paused")
		// As the page says, the reader repeats it if a node has joined meanwhile.
		return `[ "$RESUMED" ] || { ` + command + ` 2> refusal; } || { cat refusal; grep 'joined meanwhile' refusal && ` + command + "; }"
	case heading == startOthers && !observes.MatchString(command):
		sh.must("START_OTHERS+=$(cat <<'END'\n" + confirmed(command) + "\nEND\n)$'\\n'")
	}
	return command
}

func TestRunbooksRepeatNothingDespiteSlips(t *testing.T) {
	t.Parallel()
	const before = slipFunctions + working + "stop 1; cp -a n1/lib/highwater old-data; start 1; await healthy 3\n"
	for _, runbook := range []incident{
		// In both, the recovered data lacks the latest numbers.
		{"lost quorum", survivorSteps + thenStart, before + "stop 3; served\n" + lostQuorum, recovered},
		{"rebuild", backupSteps + thenStart, before + "BACKUP=1; highwater snapshot save earlier; served\n" + lostFiles, recovered},
	} {
		for _, slip := range slips {
			t.Run(runbook.name+"/"+slip.name, func(t *testing.T) {
				t.Parallel()
				runbook := runbook
				runbook.check = slip.atTheEnd + `
					await healthy 3; served
					for n in n1 n2 n3; do machine run $n systemctl is-enabled highwater; done
					` + runbook.check
				resolveAs(t, func(sh *shell, heading, command string) string {
					if strings.Contains(command, "snapshot save") {
						return "mv earlier rescued"
					}
					return slip.read(sh, heading, command)
				}, runbook)
			})
		}
	}
}
