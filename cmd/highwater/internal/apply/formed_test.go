package apply

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
)

// wipe empties the machines' disks and reboots them, as a cloud does with local disks.
func (s *sim) wipe(machines ...*simMachine) {
	for _, m := range machines {
		s.powerOff(m)
		m.disk = nil
	}
	for _, m := range machines {
		s.boot(m)
	}
	s.pass(8 * time.Second)
}

func TestWipedDisksFormNoClusterAfterTheFirstRun(t *testing.T) {
	story(t, func(s *sim) {
		s.initialize(3)
		first := Request{NewCluster: true, Package: s.packagePath(s.release)}
		if plan := s.newRun(first).want("").plan; !strings.Contains(plan[len(plan)-1].Text, "NEW CLUSTER") {
			t.Errorf("the plan is %v, want it to announce a new cluster", plan)
		}
		s.newRun(first).want("")
		s.wipe(s.machines...)
		s.newRun(first).want("--new-cluster is only for the first day")
	})
}

func TestAdoptedClusterIsMarkedAsFormedWithoutAPlanOrARestart(t *testing.T) {
	story(t, func(s *sim) {
		s.release = oldRelease
		s.startByHand(3)
		for range 2 {
			r := s.newRun(Request{})
			if o := r.want(""); len(o.plan) > 0 {
				t.Errorf("the plan is %v, want none", o.plan)
			}
		}
		added := s.newNodes(2)
		s.machine("n4").installed = oldRelease
		s.newRun(Request{Nodes: added, Package: s.packagePath(oldRelease)}).want("")
		s.wantSetting("n4", setup.FormedSetting, "true")
	})
}

func TestNodeIsMarkedAsFormedWhileItsOtherSettingsWait(t *testing.T) {
	story(t, func(s *sim) {
		s.startByHand(3)
		s.set(s.nodeIDs(), "HIGHWATER_MAX_WAIT", "9s")
		s.newRun(Request{MaxRestarts: new(0), Overwrite: s.nodeIDs()}).want("--max-restarts leaves out")
		s.wantSetting("n1", setup.FormedSetting, "true")
		s.wantSetting("n1", "HIGHWATER_MAX_WAIT", "")
		s.finish(Request{})
	})
}

// That is the state after highwater init --update, if the user has not copied the files.
func TestDirectoryThatAloneSaysFormedIsAdopted(t *testing.T) {
	story(t, func(s *sim) {
		s.startByHand(3)
		s.set(s.nodeIDs(), setup.FormedSetting, "true")
		s.newRun(Request{}).want("")
	})
}

func TestNewClusterIsRefusedIfOnlyTheSettingsSayFormed(t *testing.T) {
	story(t, func(s *sim) {
		s.initialize(3)
		s.set([]string{"n2"}, setup.FormedSetting, "true")
		s.newRun(Request{NewCluster: true, Package: s.packagePath(s.release)}).want("--new-cluster is only for the first day")
	})
}

func TestHasFormedReadsTheRecord(t *testing.T) {
	for record, want := range map[string]bool{`{"version":1,"formed":true}`: true, `{"version":1}`: false, "ENC[": false} {
		dir := t.TempDir()
		testkit.Must(t, os.WriteFile(filepath.Join(dir, directoryRecordFile), []byte(record), 0o600))
		if got := HasFormed(dir); got != want {
			t.Errorf("HasFormed with the record %s = %t, want %t", record, got, want)
		}
	}
}
