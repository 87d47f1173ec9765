package apply

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestAbandonedAddressIsProbedInEveryRun(t *testing.T) {
	disaster(t, 3, movedMajority, func(s *sim, command Request) {
		s.newRun(with(command, declines)).says("stays paused")
		testkit.Must(t, os.Remove(filepath.Join(s.dir, directoryLineageFile))) // the machines have it too
		old := s.abandoned[0]
		s.boot(old)
		s.pass(2 * startTime)
		s.newRun(command).want("n1 is not lost, because 10.0.0.1:8400 responds")
		s.newRun(with(command, func(f *Recovery) { f.Strangers = []string{"n1"} })).want("n1 is not lost")

		r := s.newRun(command)
		r.apiDown[old] = true
		r.want("n1 is not lost, because ssh finds its data at 10.0.0.1")

		old.stop()
		old.disk = nil
		s.newRun(command).says("")
		if record := s.readDirectory()[filepath.Join(s.dir, directoryLineageFile)]; strings.Contains(record, "abandoned") {
			t.Errorf("the finished recovery has left\n%s\nwant no abandoned addresses", record)
		}
	})
}

func TestMachinesThatWereGivenUpAreProbedJustBeforeResuming(t *testing.T) {
	for _, name := range []string{movedMajority, lostMajority} {
		disaster(t, 3, name, func(s *sim, command Request) {
			r := s.newRun(command)
			r.on("finishes the recovery", func() { s.boot(s.machineAt("10.0.0.1")) }).says("stays paused: n1 is not lost")
			if s.grants() {
				t.Error("the new cluster grants, want it paused")
			}
		})
	}
}

func TestStrangerAtALostAddressDoesNotStopARecovery(t *testing.T) {
	for name, outcome := range map[string]string{movedMajority: "", lostMajority: "n1 is lost"} {
		for _, hasOtherHostKey := range []bool{true, false} {
			disaster(t, 3, name, func(s *sim, command Request) {
				stranger := s.machineAt("10.0.0.1")
				*stranger = simMachine{id: stranger.id, host: stranger.host, latency: stranger.latency, hasOtherHostKey: hasOtherHostKey}
				run := func() *simRun {
					r := s.newRun(command)
					r.sshDown[stranger] = true
					return r
				}
				if !hasOtherHostKey {
					run().want("add --stranger n1")
					command.Recovery.Strangers = []string{"n1"}
				}
				run().says(outcome)
				if !s.grants() {
					t.Error("the new cluster does not grant")
				}
			})
		}
	}
}

func TestAliasOfANodeDoesNotMakeItsOldAddressLookAlive(t *testing.T) {
	disaster(t, 3, movedMajority, func(s *sim, command Request) {
		r := s.newRun(command)
		r.misrouted = map[string]*simMachine{"n1": s.machine("n1"), "n2": s.machine("n2")} // as with --ssh 'ssh {id}'
		r.says("")
	})
}
