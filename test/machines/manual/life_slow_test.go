//go:build slow

package manual

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

// firstInit is v0.9.0, whose init could not update a directory.
const firstInit = "5a944da"

// lifeFunctions check a cluster after a change. The files accepted and revoked list API keys. hold keeps a lease through
// the cluster's name, which publish points at the current nodes.
const lifeFunctions = `
addresses() { (. cluster/operator.env; grep -oE '10\.0\.0\.[0-9]' <<< "$HIGHWATER_ENDPOINTS"); }
publish() { addresses | sed 's/$/ highwater.example/' > /etc/hosts.new; mv /etc/hosts.new /etc/hosts; }
hold() {
  rm -f held
  HIGHWATER_API_KEY=$(head -n 1 application) highwater lock life --ttl 20s --endpoints https://highwater.example:8400 \
    -- sh -c 'touch held; exec sleep 3600' >> holder.log 2>&1 &
  HOLDER=$!
  await '[ -e held ]'
  HELD=$(token_of_life)
}
token_of_life() { highwater get life --json | grep -oE '"token":[0-9]+' | tr -dc 0-9; }
responds_with() {
  curl -sS -o /dev/null -w '%{http_code}' --cacert "$HIGHWATER_TLS_CA" -H "Authorization: Bearer $3" \
    --resolve highwater.example:8400:$2 https://highwater.example:8400/v1/cluster | grep $1
}
keys_metric() {
  curl -sS --cacert "$HIGHWATER_TLS_CA" -H "Authorization: Bearer $HIGHWATER_API_KEY" https://$1:8400/metrics | grep ^highwater_api_keys_info
}
settled() {
  local address key
  . cluster/operator.env
  publish
  await healthy $(addresses | wc -l)
  for address in $(addresses); do
    for key in $(cat accepted); do await responds_with 200 $address $key; done
    for key in $(cat revoked); do await responds_with 401 $address $key; done
  done
  await '[ $(for address in $(addresses); do keys_metric $address; done | uniq | wc -l) = 1 ]'
  await 'highwater health --cluster > health 2>&1 && ! grep warning health'
  cat holder.log
  kill -0 $HOLDER
  [ "$(token_of_life)" = "$HELD" ]
}
take_printed_steps() {
  local node
  bash -ec "$(grep -E '^  (scp|ssh) ' printed)" || return
  for node in $(sed -n 's/^Then restart these nodes.*: //p' printed | tr -d ,); do ssh $node systemctl restart highwater || return; done
  eval "$(grep -E '^  (\. |highwater health )' printed)"
}
touch accepted revoked
`

// life is a cluster whose operator follows the manual, while an application holds a lease.
type life struct{ *shell }

// change follows a section. It keeps the API key that one creates.
func (l *life) change(page, heading string) {
	l.t.Helper()
	l.t.Log(heading)
	l.follow(page, []string{heading}, func(_, command string) string {
		switch {
		case strings.HasPrefix(command, "highwater key new"):
			return command + " >> accepted"
		case page == upgradingPage && strings.Contains(command, "--max-restarts"): // it leaves nodes for the next step
			return command + "; [ $? = 1 ]"
		}
		return command
	})
}

// update follows a section of toolingPage that leaves the steps after each update to the update's output.
func (l *life) update(heading string) {
	l.t.Helper()
	l.t.Log(heading)
	l.follow(toolingPage, []string{heading}, func(_, command string) string {
		if strings.HasPrefix(command, "highwater init ") {
			return command + " > printed && take_printed_steps"
		}
		return command
	})
}

// followFor follows a section for another node than its example.
func (l *life) followFor(page, heading, example string, node int) {
	l.t.Helper()
	id := fmt.Sprint("n", node)
	l.follow(page, []string{heading}, func(_, command string) string {
		if strings.HasPrefix(command, "copy_files") {
			return command
		}
		command = strings.ReplaceAll(command, example, id)
		if strings.HasPrefix(command, "highwater node remove") {
			return command + " | sed s/" + id + "/" + example + "/"
		}
		return command
	})
}

// replaceMachine destroys a node's machine, follows a page, and checks the cluster before and after.
func (l *life) replaceMachine(page string, node int) {
	l.t.Helper()
	l.must(fmt.Sprintf("settled; new_machine %d; await healthy $(($(addresses | wc -l) - 1))", node))
	l.followFor(page, "Replace a machine", "n2", node)
	l.must("settled")
}

// The cluster begins with the directory of v0.9.0 and the last release, and with keys that were added and revoked only on the machines.
func TestClusterLivesThroughEveryChange(t *testing.T) {
	t.Parallel()
	l := life{shell: newMachines(t)}
	l.addRelease(testbin.Latest())
	machinetest.AddStoredDirectory(t, l.dir, firstInit)
	l.must(lifeFunctions + readerFunctions + `install_package highwater-old 1 2 3
		highwater key new --name leaked --right 'admin:*' --add-to cluster/keys > revoked
		cp cluster/keys cluster/n3
		for n in 1 2 3; do give_files $n cluster/n$n/*; done
		highwater key new --name application --right 'lease:*' --right 'sequence:*' > application
		head -n 1 application > accepted
		sed -i /leaked/d n?/etc/keys; tail -n 1 application | tee -a n?/etc/keys
		echo HIGHWATER_RAFT_TIMEOUT=1s | tee -a n?/etc/highwater.env
		for n in n1 n2 n3; do machine run $n systemctl enable --quiet --now highwater; done
		. cluster/operator.env; publish; await healthy 3; hold`)
	l.change(changesPage, "Bring back edits from the machines")
	l.change(upgradingPage, "Nodes")
	l.must(`for n in n1 n2 n3; do runs_binary $n "$(command -v highwater)"; done`)
	l.replaceMachine(membershipPage, 1)

	for _, step := range []struct{ before, page, heading, after string }{
		{"", changesPage, "Apply a change", "grep REMOVE_DEAD_AFTER n1/etc/highwater.env"},
		{"", securityPage, "Create API keys", "[ $(wc -l < accepted) = 2 ]"},
		{"tail -n 1 accepted >> revoked; sed -i '$d' accepted", securityPage, "Rotate or revoke a key", ""},
		{"grep -ho 'hwk_.*' cluster/{operator,n1/highwater}.env >> revoked", securityPage, "Rotate the join key or the operator's", ""},
		{"cp n1/etc/n1.crt old.crt", securityPage, "Renew the certificates", `[ "$(< old.crt)" != "$(< n1/etc/n1.crt)" ]`},
		{"bare_machine 4 5", membershipPage, "Add a node", "grep n5= n1/etc/highwater.env"},
		{"highwater leader transfer --to n1", membershipPage, "Remove a node", "[ $(addresses | wc -l) = 3 ]"},
		{"machine halt n3; machine boot n3=9", membershipPage, "Change an address", "await 'highwater node list | grep 10.0.0.9:8401'"},
		{"cp n1/etc/ca.crt old.crt", securityPage, "Rotate the CA", `[[ $(< n1/etc/ca.crt) != *"$(< old.crt)"* ]]`},
	} {
		l.must(step.before)
		l.change(step.page, step.heading)
		l.must(step.after)
		l.must("settled")
	}
	l.replaceMachine(membershipPage, 3) // after every change, and one of its own address

	l.must("use; start_application; highwater fence install file:invoices; highwater fence raise file:invoices --to $TOKEN; new_machine 1 2")
	l.follow(incidentsPage, []string{recoverQuorum}, asReader)
	l.must("served\n" + recovered + `STATUS=0; wait $HOLDER || STATUS=$?; [ $STATUS = 76 ]
		BEFORE=$HELD; hold; [ $HELD -gt $BEFORE ]`)
	l.replaceMachine(membershipPage, 2)
	l.checkNothingRepeats()
	l.must("grep RAFT_TIMEOUT n2/etc/highwater.env; kill $HOLDER; wait $HOLDER || true")
}

func TestEveryMachineIsReplacedAsPrinted(t *testing.T) {
	t.Parallel()
	l := life{shell: newMachines(t)}
	l.setUpWithInit()
	l.must(lifeFunctions + "start 1 2 3; publish; await healthy 3; adopt; hold; bare_machine 4 5 6")
	l.follow(membershipPage, []string{"Replace every machine"}, func(_, command string) string {
		if strings.Contains(command, "--remove") {
			l.must("addresses | tail -n 3 | sed 's/$/ highwater.example/' > /etc/hosts")
		}
		return command
	})
	l.must(`machine destroy n1 n2 n3; settled; [ "$(echo cluster/n?)" = "$(echo cluster/n{4,5,6})" ]; kill $HOLDER; wait $HOLDER || true`)
}

func TestClusterLivesThroughEveryChangeWithOwnTooling(t *testing.T) {
	t.Parallel()
	l := life{shell: newMachines(t)}
	l.addRelease(testbin.Latest())
	l.defineCopy("Update and copy")
	l.must(lifeFunctions + "install_package highwater-old 1 2 3; init_directory; highwater init --dir cluster --update")
	l.change(toolingPage, "Start a new cluster")
	l.must("head -n 1 application > accepted; publish; hold")
	for node := 1; node <= 3; node++ {
		l.followFor(toolingPage, "Upgrade or restart", "n3", node)
		l.must(fmt.Sprintf(`runs_binary n%d "$(command -v highwater)"`, node))
	}
	change := func(heading string) { l.change(toolingPage, heading) }
	for _, step := range []struct {
		before         string
		follow         func(heading string)
		heading, after string
	}{
		{"highwater key new --name app --right 'lease:*' --add-to cluster/keys >> accepted", change, "Update and copy", ""},
		{"new_machine 4 5", l.update, "Add a node", "grep n5= n1/etc/highwater.env; [ $(addresses | wc -l) = 5 ]"},
		{"highwater leader transfer --to n1", l.update, "Remove a node", "[ $(addresses | wc -l) = 3 ]"},
		{"", change, "Copy with sudo", ""},
		{"", change, "Replace a node", "[ -d n2/lib/highwater.old/wal ]"},
		{"machine halt n3; machine boot n3=9", change, "Change an address", "await 'highwater node list | grep 10.0.0.9:8401'"},
		{"cp n1/etc/ca.crt old.crt", l.update, "Rotate the CA", `[[ $(< n1/etc/ca.crt) != *"$(< old.crt)"* ]]`},
	} {
		l.must(step.before)
		step.follow(step.heading)
		l.must(step.after + "\nsettled")
	}
	l.replaceMachine(toolingPage, 1)
	l.succeed("highwater apply --dir cluster --yes") // the operator can change to it at any time
	l.must("kill $HOLDER; wait $HOLDER || true")
}

func TestClusterThatBeganAloneOutlivesItsMachines(t *testing.T) {
	t.Parallel()
	l := life{shell: newMachines(t)}
	l.must(lifeFunctions + `highwater init --dir cluster n1=10.0.0.1 --name highwater.example
		highwater key new --name application --right 'lease:*' --add-to cluster/keys > application`)
	l.must(`highwater init --dir cluster --update; give_files 1 cluster/n1/*
		start 1; . cluster/operator.env; await healthy 1
		cp -a cluster alone
		highwater init --dir cluster --update n2=10.0.0.2 n3=10.0.0.3; setting HIGHWATER_RAFT_TIMEOUT=1s`)
	l.change(toolingPage, "Update and copy")
	// While the others are down, nothing but its own settings tell the new n1 that it is not alone.
	l.must(`start 2 3; . cluster/operator.env; publish; await healthy 3
		if highwater init --dir alone --update 2> warning; then false; fi; grep 'n3 is a member, but was not in the directory' warning
		new_machine 1; give_files 1 cluster/n1/*; stop 2 3; start 1
		await "logged n1 'forbids forming.*n2.*n3'"
		start 2 3; await healthy 2; highwater node remove n1; hold; settled; new_machine 4 5 6`)
	l.follow(toolingPage, []string{"Replace every machine"}, func(_, command string) string {
		if strings.Contains(command, "--forget") {
			l.must(testkit.BlockWith(t, toolingPage, "sh", "for node in n4") + "publish")
			l.must(testkit.BlockWith(t, toolingPage, "sh", "for node in n1"))
		}
		return command
	})
	l.must(`settled; [ "$(echo cluster/n?)" = "$(echo cluster/n{4,5,6})" ]; kill $HOLDER; wait $HOLDER || true`)
}

func TestLostDirectoryIsRebuiltAndItsOldCopiesAreNoticed(t *testing.T) {
	t.Parallel()
	l := life{shell: newMachines(t)}
	l.setUpWithInit()
	l.must(lifeFunctions + `start 1 2 3; publish; await healthy 3; adopt; hold
		head -n 1 application > accepted; echo $HIGHWATER_API_KEY > revoked
		METRIC=$(keys_metric 10.0.0.1); mv cluster lost
		warns() { ! highwater init --dir $1 --update 2> warning && grep "$2" warning; }`)
	l.change(changesPage, "If the directory is lost")
	l.must(`settled; [ "$(keys_metric 10.0.0.1)" != "$METRIC" ]; warns lost 'n3 has other API keys'`)
	l.change(securityPage, "Rotate the join key or the operator's")
	l.must(`settled; warns lost 'n3 at .* refuses'; cp -a cluster old-ca`)
	l.change(securityPage, "Rotate the CA")
	l.must(`warns old-ca "differs from this directory's CA"
		sed -i s,/cluster/,/old-ca/, old-ca/operator.env; warns old-ca 'n3 at .* from another CA'
		chmod -R a+r cluster`)
	l.replaceMachine(membershipPage, 1)
	l.must(`[ -z "$(find n?/etc -type f -perm -o=r ! -name '*.crt')" ]; kill $HOLDER; wait $HOLDER || true`)
}

func TestOutdatedDirectoryIsRebuiltWithoutALostMachine(t *testing.T) {
	t.Parallel()
	l := life{shell: newMachines(t)}
	l.setUpWithInit()
	l.must(lifeFunctions + `start 1 2 3; publish; await healthy 3; adopt; hold; cp -a cluster outdated`)
	l.change(securityPage, "Create API keys")
	l.must(`settled; rm -r cluster; mv outdated cluster; new_machine 3; await healthy 2`)
	// A cluster of two nodes is degraded, so each run exits with 1.
	withoutN3 := func(_, command string) string {
		if strings.HasPrefix(command, "highwater apply") {
			return command + " --wait 10s $REMOVE > applied 2>&1; STATUS=$?; cat applied; [ $STATUS = 1 ] && grep -q degraded applied"
		}
		return strings.ReplaceAll(command, "n1 n2 n3", "n1 n2")
	}
	l.must("REMOVE='--remove n3'")
	l.follow(changesPage, []string{"If the directory is lost"}, withoutN3)
	l.must("REMOVE=")
	l.follow(securityPage, []string{"Rotate the CA"}, withoutN3)
	l.succeed("highwater apply --dir cluster --yes n3=10.0.0.3")
	l.must(`settled; kill $HOLDER; wait $HOLDER || true`)
}
