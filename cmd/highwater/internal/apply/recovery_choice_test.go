package apply

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func (o outcome) wantInPlan(t *testing.T, text string) {
	t.Helper()
	if !slices.ContainsFunc(o.plan, func(s Step) bool { return strings.Contains(s.Text, text) }) {
		t.Errorf("the plan is %v, want %q in it", o.plan, text)
	}
}

// deposedWithLongTail makes a stopped node's log the longest, but of an earlier term.
func deposedWithLongTail(m *simMachine) {
	m.disk.index += 1e6
	m.disk.term = 0
}

func TestSurvivorIsRankedByItsTermFirst(t *testing.T) {
	disaster(t, 5, "the survivors lag", func(s *sim, command Request) {
		deposedWithLongTail(s.machine("n1"))
		s.newRun(command).says("")
		if s.recovered.id != "n2" {
			t.Errorf("%s was recovered, want n2, whose last entry has the later term", s.recovered.id)
		}
	})
}

func TestNewerMemoryWinsOverADisk(t *testing.T) {
	for _, longTail := range []bool{false, true} {
		disaster(t, 3, laggingDisk, func(s *sim, command Request) {
			if longTail {
				deposedWithLongTail(s.machine("n1"))
			}
			r := s.newRun(command)
			r.on("stop n3", r.kill).says("canceled") // only the saved backups are left of the memory
			s.newRun(command).says("").wantInPlan(t, rescuedDir)
		})
	}
}

func TestNewestRescuedBackupIsRestored(t *testing.T) {
	for lagging := range 3 {
		disaster(t, 3, vanishedFiles, func(s *sim, command Request) {
			s.machines[lagging].cutOff = true
			s.pass(3 * time.Second)
			s.machines[(lagging+1)%3].process.data.index += 100
			s.machines[(lagging+1)%3].cutOff = true
			s.newRun(command).on("stop n3", s.reconnect).says("") // checkRestore judges it
		})
	}
}

func (s *sim) reconnect() {
	for _, m := range s.machines {
		m.cutOff = false
	}
}

func TestPlanSaysThatTheChosenSurvivorIsNotTheNewest(t *testing.T) {
	for name, newer := range map[string]string{"the survivors lag": "n2", laggingDisk: "a node's memory"} {
		disaster(t, 3, name, func(s *sim, command Request) {
			s.newRun(with(command, func(f *Recovery) { f.Survivor = "n1" })).says("").
				wantInPlan(t, "--survivor n1 passes over the NEWER state of "+newer)
		})
	}
}

func TestTokenFloorIsPassedToTheSurvivor(t *testing.T) {
	for _, name := range []string{emptyMajority, withBackup} {
		disaster(t, 3, name, func(s *sim, command Request) {
			s.machines[0].clockError = time.Hour
			s.newRun(with(command, func(f *Recovery) { f.TokenFloor = 2 * s.mark })).says("")
		})
	}
}

func TestNodeWithoutFilesIsNotStoppedWhileItsAPIIsClosed(t *testing.T) {
	disaster(t, 3, vanishedFiles, func(s *sim, command Request) {
		r := s.newRun(with(command, func(f *Recovery) { f.WithoutBackup, f.DiscardData = true, true }))
		for _, m := range s.machines {
			r.apiDown[m] = true
		}
		r.want("n1 runs although its files have disappeared")
	})
}
