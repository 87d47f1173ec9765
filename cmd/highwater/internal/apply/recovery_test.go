package apply

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
)

// disaster runs a script after one of simDisasters, by the beginning of its name, has struck a cluster of that size.
func disaster(t *testing.T, size int, name string, script func(s *sim, command Request)) {
	t.Helper()
	story(t, func(s *sim) {
		s.startByHand(size)
		s.finish(Request{})
		script(s, s.suffer(disasterNamed(name)))
	})
}

func disasterNamed(name string) simDisaster {
	return simDisasters[slices.IndexFunc(simDisasters, func(d simDisaster) bool { return strings.HasPrefix(d.name, name) })]
}

const (
	emptyMajority = "a majority of the disks is empty"
	lostMajority  = "a majority of the machines is lost"
	withBackup    = "all disks are empty, with a backup"
	withoutBackup = "all disks are empty, without a backup"
	laggingDisk   = "the files have disappeared, except"
	movedMajority = "a majority moves"
	vanishedFiles = "all files have disappeared"
)

// says runs the command, whose failure must contain a text. The empty text stands for exit code 0.
func (r *simRun) says(text string) outcome {
	r.t.Helper()
	o := r.apply()
	if !strings.Contains(o.text, text) || text == "" && o.text != "" {
		r.t.Errorf("apply ended with %q, want %q", o.text, text)
	}
	return o
}

// with returns a copy of a command with other flags.
func with(command Request, change func(*Recovery)) Request {
	command.Recovery = new(*command.Recovery)
	change(command.Recovery)
	return command
}

func declines(flags *Recovery) { flags.Confirm = func(context.Context) bool { return false } }

func TestRecoveryContinuesAfterAnInterruptionAtEveryStep(t *testing.T) {
	kill := func(r *simRun) { r.kill() }
	reboot := func(r *simRun) {
		for _, m := range r.machines {
			if !m.gone {
				r.powerOff(m)
				r.boot(m)
			}
		}
	}
	// Each change is a step, at which the run is killed, or else the machines reboot. The lower tiers take a sample.
	const steps = 45
	stride := testkit.ByTier(t, 2*steps, 23, 1)
	for i, d := range simDisasters {
		t.Run(d.name, func(t *testing.T) {
			for at, struck := i*5%stride, true; at < 2*steps && struck && !t.Failed(); at += stride {
				disaster(t, 3, d.name, func(s *sim, command Request) {
					r := s.newRun(command)
					r.after = func(string) {
						if r.changes == at/2+1 {
							s.note("FAULT: an interruption")
							s.lastFault = time.Now()
							[]func(*simRun){kill, reboot}[at%2](r)
						}
					}
					o := r.apply()
					struck = r.changes > at/2
					if r.changes >= steps || !struck && o.text != "" && !strings.Contains(o.text, "is lost: give it") {
						t.Errorf("%s: apply ended with %q after %d steps, want success in fewer than %d", d.name, o.text, r.changes, steps)
					}
					s.finishRecovery(command)
				})
			}
		})
	}
}

func TestRecoveryRefusals(t *testing.T) {
	flags := func(change func(*Recovery)) func(*sim, *Request) {
		return func(_ *sim, command *Request) { *command = with(*command, change) }
	}
	backupWith := func(old, new string) func(*sim, *Request) {
		return func(s *sim, command *Request) {
			content, err := os.ReadFile(command.Recovery.FromBackup)
			testkit.Must(s.t, err)
			testkit.Must(s.t, os.WriteFile(command.Recovery.FromBackup, []byte(strings.Replace(string(content), old, new, 1)), 0o600))
		}
	}
	for refusal, c := range map[string]struct {
		disaster string
		change   func(*sim, *Request)
	}{
		"add --lost n1":             {lostMajority, flags(func(f *Recovery) { f.Lost = f.Lost[1:] })},
		"ssh reaches it":            {emptyMajority, flags(func(f *Recovery) { f.Lost = []string{"n2"} })},
		"--lost: ":                  {emptyMajority, flags(func(f *Recovery) { f.Lost = []string{"n9"} })},
		"has no node n9":            {emptyMajority, flags(func(f *Recovery) { f.Survivor = "n9" })},
		"n2 has no data":            {emptyMajority, flags(func(f *Recovery) { f.Survivor = "n2" })},
		"add --discard-data":        {emptyMajority, flags(func(f *Recovery) { f.WithoutBackup = true })},
		"n2 has data, which may be": {"a majority of the disks is corrupt", flags(func(f *Recovery) { f.WithoutBackup = true })},
		"n1 has data, which may be": {vanishedFiles, flags(func(f *Recovery) { f.WithoutBackup = true })},
		"n3 has data, which may be": {vanishedFiles, func(s *sim, command *Request) {
			command.Recovery.FromBackup = filepath.Join(s.root, "backup")
			testkit.Must(s.t, os.WriteFile(command.Recovery.FromBackup, s.machines[0].process.data.backup(), 0o600))
		}},
		"add --from-backup FILE":     {withBackup, flags(func(f *Recovery) { f.FromBackup = "" })},
		"a majority of the members":  {"the survivors lag", flags(func(f *Recovery) { f.Survivor = "" })},
		"--from-backup: ":            {withBackup, backupWith("backup", "garbage")},
		"it is from another cluster": {withBackup, backupWith("c1", "c7")},
		"it needs feature level 9":   {withBackup, backupWith("level 4", "level 9")},
		"the guard is down": {emptyMajority, flags(func(f *Recovery) {
			f.Marks = func(context.Context, func() (*tls.Config, error)) ([]recovery.GuardMark, error) {
				return nil, errors.New("the guard is down")
			}
		})},
		"add --guard or --token-floor": {withoutBackup, func(s *sim, command *Request) {
			s.set(s.nodeIDs(), "HIGHWATER_TOKEN_FLOOR", "0")
			command.Recovery.Marks = func(context.Context, func() (*tls.Config, error)) ([]recovery.GuardMark, error) { return nil, nil }
		}},
		"--without-backup needs every node":  {withoutBackup, func(s *sim, command *Request) { command.Recovery.Lost = s.lose(s.machines[0]) }},
		"every machine is lost":              {withBackup, func(s *sim, command *Request) { command.Recovery.Lost = s.lose(s.machines...) }},
		"n1: nothing is mounted at /var/lib": {withBackup, func(s *sim, _ *Request) { s.machines[0].failedMount = "/var/lib" }},
		"--stranger: ":                       {emptyMajority, flags(func(f *Recovery) { f.Strangers = []string{"n9"} })},
		"the clocks of the machines":         {emptyMajority, func(s *sim, _ *Request) { s.machines[1].clockError = 2 * time.Minute }},
		"n2: highwater serve --check":        {emptyMajority, func(s *sim, _ *Request) { s.machines[1].failsCheck = true }},
		"edited on the machine":              {emptyMajority, func(s *sim, _ *Request) { s.machines[1].edit(settingsFile, "\n", "\nGOGC=50\n") }},
		"the same feature level":             {emptyMajority, func(s *sim, _ *Request) { s.machines[1].installed = nextRelease }},
		"remove it after the recovery":       {emptyMajority, func(_ *sim, command *Request) { command.Remove = []string{"n1"} }},
		"add --raise-feature-level": {emptyMajority, func(s *sim, command *Request) {
			command.Package, command.RaiseFeatureLevel = s.packagePath(nextRelease), false
		}},
		"is from different clusters": {emptyMajority, func(s *sim, _ *Request) {
			s.machines[1].stop()
			s.machines[1].disk = &simData{cluster: &simCluster{id: "other"}}
		}},
		"because 10.0.0.2:8400 responds": {emptyMajority, func(s *sim, command *Request) {
			command.Nodes = []setup.Node{{ID: "n2", Host: "10.0.0.4", Port: 8400}}
			s.machine("n4").installed = currentRelease
		}},
	} {
		disaster(t, 3, c.disaster, func(s *sim, command Request) {
			c.change(s, &command)
			if o := s.newRun(command).says(refusal); !o.refused {
				t.Errorf("apply ended with %q, want a refusal", o.text)
			}
		})
	}
}

func TestClusterThatMayWorkIsNotStopped(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		r := s.newRun(Request{Recovery: s.recovery(Recovery{Survivor: "n1"})})
		for _, m := range s.machines {
			r.apiDown[m] = true
		}
		r.want("n1 runs, and may have a leader")

		r = s.newRun(Request{Recovery: s.recovery(Recovery{Lost: []string{"n3"}, Survivor: "n1"})})
		s.machines[1].stop()
		s.machines[2].stop()
		r.sshDown[s.machines[2]] = true
		r.want("n3 is not lost, because")

		// The quorum returns while the user reads the plan, and then during the backup.
		r = s.newRun(Request{Recovery: s.recovery(Recovery{Survivor: "n1"})})
		r.confirming = func() {
			s.machines[1].active = true
			s.machines[1].slowness = time.Minute
		}
		r.on("records the recovery", func() {
			for _, m := range s.machines {
				m.latency = 2 * time.Second
			}
		})
		r.want("no node was stopped")
		for i, m := range s.machines {
			m.latency = 10*time.Millisecond + time.Duration(i)
		}
	})
}

func TestPlainRunAdvisesARecoveryAfterTheDisksAreLost(t *testing.T) {
	for _, name := range []string{emptyMajority, withoutBackup, vanishedFiles} {
		disaster(t, 3, name, func(s *sim, _ Request) {
			for _, request := range []Request{{}, {Replace: []string{"n2", "n3"}}} {
				if o := s.newRun(request).want("add --recover"); strings.Contains(o.text, "--replace") || strings.Contains(o.text, "--new-cluster") {
					t.Errorf("%s: apply ended with %q, want no other advice", name, o.text)
				}
			}
		})
	}
}

func TestRecoveryStaysPausedUntilItIsConfirmed(t *testing.T) {
	for _, name := range []string{emptyMajority, withBackup, withoutBackup} {
		disaster(t, 3, name, func(s *sim, command Request) {
			s.newRun(with(command, declines)).says("stays paused")
			s.revoke()
			s.newRun(Request{Start: s.nodeIDs()}).want("a recovery is unfinished")
			s.newRun(command).says("")
			if o := s.newRun(command).want(""); len(o.plan) > 0 || !strings.Contains(o.warnings, "nothing is recovered or restored") {
				t.Errorf("the repeated command plans %v and warns %q, want nothing, and a warning of that", o.plan, o.warnings)
			}
			s.newRun(with(command, func(f *Recovery) { f.TokenFloor = 7 })).want("too late for --token-floor 7")
			s.newRun(with(command, func(f *Recovery) { f.Survivor = "n2" })).want("another source")
		})
	}
}

func TestSequenceThatAnApplicationTriesToStartMustBeNamed(t *testing.T) {
	disaster(t, 3, withoutBackup, func(s *sim, command Request) {
		s.newRun(with(command, func(f *Recovery) { f.Starts = nil })).says("could repeat values: " + simSequence)
		s.newRun(command).says("")
	})
}

func TestSequenceThatIsTriedAfterTheQuestionMustBeNamedToo(t *testing.T) {
	disaster(t, 3, withoutBackup, func(s *sim, command Request) {
		s.applicationReturnsAt = time.Now().Add(time.Hour)
		unnamed := with(command, func(f *Recovery) { f.Starts = nil })
		s.newRun(unnamed).on("finishes the recovery", func() { s.applicationReturnsAt = time.Now().Add(listenTime / 2) }).
			says("could repeat values: " + simSequence)
		s.newRun(unnamed).says("could repeat values: " + simSequence)
		s.newRun(command).says("")
	})
}

// wantReplaced checks that every node runs with the IDs of all earlier clusters, and that the directory has them.
func (s *sim) wantReplaced() {
	s.t.Helper()
	var want []string
	for _, c := range s.clusters[:len(s.clusters)-1] {
		want = append(want, c.id)
	}
	for id, files := range s.readNodes() {
		running, stored := s.machine(id).process.settings[setup.ReplacesSetting], setup.Replaced(files[settingsFile])
		if running != strings.Join(want, ",") || !slices.Equal(stored, want) {
			s.t.Errorf("%s runs to replace %q, and the directory has %q; want %q", id, running, stored, want)
		}
	}
}

func TestEveryNodeReplacesEveryEarlierCluster(t *testing.T) {
	for _, name := range []string{emptyMajority, withBackup, withoutBackup} {
		disaster(t, 3, name, func(s *sim, command Request) {
			s.newRun(command).says("")
			s.wantReplaced()
			s.newRun(s.suffer(disasterNamed(withoutBackup))).says("")
			s.wantReplaced()
			if again := s.newRun(Request{}).says(""); len(again.plan) > 0 {
				t.Errorf("after the recoveries, the plan is %v, want none", again.plan)
			}
		})
	}
}

func TestTokenFloorCountsInEveryKindOfRecovery(t *testing.T) {
	disaster(t, 3, withoutBackup, func(s *sim, command Request) {
		floor := 2 * s.mark
		s.machines[0].clockError = time.Hour
		s.newRun(with(command, func(f *Recovery) { f.TokenFloor = floor })).says("")
		if s.lastToken <= floor {
			t.Errorf("the last token is %d, want it above %d", s.lastToken, floor)
		}
	})
}

func TestRepeatedCommandDoesNotReuseAStartAfterASecondDisaster(t *testing.T) {
	for _, name := range []string{withBackup, withoutBackup} {
		disaster(t, 3, name, func(s *sim, command Request) {
			s.newRun(command).says("")
			s.wipe(s.machines...)
			s.newRun(command).want("an earlier recovery may have resumed that sequence")
			s.recovered = nil
			s.newRun(with(command, func(f *Recovery) { f.Starts = s.recovery(Recovery{}).Starts })).says("")
		})
	}
}

func TestUnusableRescueDirStopsOnlyARecoveryFromMemory(t *testing.T) {
	disaster(t, 3, vanishedFiles, func(s *sim, command Request) {
		dir := filepath.Join(s.dir, rescuedDir)
		testkit.Must(t, os.WriteFile(dir, nil, 0o600))
		r := s.newRun(command).on("stop", func() { t.Error("apply has stopped a node whose memory is not saved") })
		if o := r.says("cannot save a backup in " + dir); strings.Contains(o.text, "give up") {
			t.Errorf("the error advises giving up data: %s", o.text)
		}
		testkit.Must(t, os.Remove(dir))
		s.newRun(command).says("")
	})
	disaster(t, 3, emptyMajority, func(s *sim, command Request) {
		testkit.Must(t, os.WriteFile(filepath.Join(s.dir, rescuedDir), nil, 0o600))
		s.newRun(command).says("")
	})
}

func TestOnlyLostPermitsAnotherSurvivor(t *testing.T) {
	disaster(t, 5, "the survivors lag", func(s *sim, command Request) {
		s.newRun(command).on("recovers n2", func() { s.lose(s.machine("n2")) }).says("n2")
		s.endFaults()
		s.newRun(command).want("add --lost n2")
		s.newRun(with(command, func(f *Recovery) { f.Lost = []string{"n2"} })).says("n2 is lost")
		if !s.grants() || s.recovered.id != "n1" {
			t.Errorf("%s was recovered, and the cluster grants: %t; want n1 and true", s.recovered.id, s.grants())
		}
	})
}

func TestRecoveryBeginsAgainIfTheNewClusterLosesItsDisk(t *testing.T) {
	disaster(t, 3, withBackup, func(s *sim, command Request) {
		s.newRun(with(command, declines)).says("stays paused")
		s.wipe(s.machines[0])
		s.recovered = nil
		s.newRun(command).says(usedStart) // nothing shows that the cluster was not finished by hand
		s.newRun(startingAt(command, command.Recovery.Starts[0].Value+1)).says("")
	})
}

func TestFoundersArePausedEvenIfTheirMachinesWereReplacedMeanwhile(t *testing.T) {
	disaster(t, 3, withoutBackup, func(s *sim, command Request) {
		r := s.newRun(command)
		r.on("start n1", r.kill).says("canceled")
		for _, m := range s.machines[1:] {
			*m = simMachine{id: m.id, host: m.host, latency: m.latency, files: setup.Files{}, installed: m.installed}
		}
		s.newRun(command).says("")
	})
}

func TestMachinesRememberARecoveryThatTheDirectoryHasForgotten(t *testing.T) {
	disaster(t, 3, emptyMajority, func(s *sim, command Request) {
		s.newRun(with(command, declines)).says("stays paused")
		testkit.Must(t, os.Remove(filepath.Join(s.dir, directoryLineageFile)))
		s.machines[0].stop()
		s.newRun(Request{Start: s.nodeIDs()}).want("a recovery is unfinished")
		s.newRun(command).says("")
	})
}

func TestNodeWhoseFilesHaveDisappearedIsNotStoppedWithoutABackup(t *testing.T) {
	disaster(t, 3, vanishedFiles, func(s *sim, command Request) {
		s.machines[1].givesNoBackup = true
		s.newRun(command).want("no node was stopped")
		s.finishRecovery(command)
	})
}

func TestMemoryThatAnInterruptedRunHasSavedIsNotPassedOver(t *testing.T) {
	disaster(t, 3, vanishedFiles, func(s *sim, command Request) {
		r := s.newRun(command)
		r.on("restores n1", r.kill).says("canceled")
		s.wipe(s.machines...)
		s.newRun(with(command, func(f *Recovery) { f.WithoutBackup = true })).says(rescuedDir + " has data")
		s.finishRecovery(command)
	})
}

func TestRecoveryGivesTheNodesANewJoinKey(t *testing.T) {
	disaster(t, 3, lostMajority, func(s *sim, command Request) {
		s.newRun(command).says("n1 is lost")
		if old := settingsOf(s.machines[0].files)["HIGHWATER_API_KEY"]; s.machines[2].accepts(old) {
			t.Error("the survivor accepts the join key of a lost machine, want it revoked")
		}
	})
}

func TestPlainRunAdvisesARecoveryAfterALostMachineReturns(t *testing.T) {
	for _, exits := range []bool{false, true} {
		disaster(t, 3, lostMajority, func(s *sim, command Request) {
			s.tellsOldNodes = exits
			s.newRun(command).says("n1 is lost")
			s.boot(s.machine("n1"))
			s.pass(10 * time.Second)
			s.newRun(Request{}).says(adviseSettingAside)
		})
	}
}

func TestPlanOfARecovery(t *testing.T) {
	disaster(t, 5, "the survivors lag", func(s *sim, command Request) {
		command.Nodes, command.Package = s.move(s.machine("n4")), s.packagePath(s.release)
		command.Recovery.Lost = s.lose(s.machine("n5"))
		r := s.newRun(command)
		run, err := prepare(r.ctx, r.request, r.dial, r, func(string) {})
		testkit.Must(t, err)
		defer run.Close()
		var got strings.Builder
		for _, n := range run.Nodes {
			fmt.Fprintln(&got, n.ID, n.State)
		}
		for _, step := range run.Plan {
			if step.Action != "update" && step.Action != "copy" {
				text := strings.Join(append([]string{step.Text}, step.Details...), "\n  ")
				text = regexp.MustCompile(`index [1-9]\d*`).ReplaceAllString(text, "index N")
				fmt.Fprintln(&got, strings.ReplaceAll(text, s.dir, "cluster"))
			}
		}
		fmt.Fprintln(&got, run.NotDone, run.Endpoints[3])
		const want = `n1 data
n2 data
n3 empty
n4 new
n5 lost
save a backup of n2 in cluster/.rescued
stop n2, and disable its service
stop n3, and disable its service
recover whichever of n1, n2 has the newest log as a NEW CLUSTER, which starts paused
  n2: term 1, index N, running
  n1: term 1, index N, last written 11s ago
move the data of n1 into /var/lib/highwater/lost+found, unless it is the survivor
move the data of n2 into /var/lib/highwater/lost+found, unless it is the survivor
finish the recovery, and resume the new cluster
start n1
start n2
start n3
install the package, and start n4
  version: none -> v0.19.0
caution: no lease can be renewed, and writes that the source lacks are lost
caution: the machine of n5 must never boot with its data
caution: the machine of n4=10.0.0.4:8401 must never boot with its data
[n5 is lost: give it a new machine, or remove it] https://10.1.0.4:8400
`
		if got.String() != want {
			t.Errorf("the plan is\n%s\nwant\n%s", &got, want)
		}
	})
}

func TestPlanOfAContinuedRecoveryShowsARestart(t *testing.T) {
	disaster(t, 3, emptyMajority, func(s *sim, command Request) {
		s.newRun(with(command, declines)).says("stays paused")
		s.set(s.nodeIDs(), "HIGHWATER_MAX_WAIT", "9s")
		if plan := s.newRun(command).want("", "n1").plan; plan[len(plan)-1].Action != "restart" {
			t.Errorf("the plan is %v, want it to end with the restart of n1", plan)
		}
	})
}

func TestRecoveryNeedsTheLockOfEveryMachineThatIsNotLost(t *testing.T) {
	disaster(t, 3, emptyMajority, func(s *sim, command Request) {
		r := s.newRun(command)
		r.on("recovers n1", func() { r.sever(false, s.machine("n3")) }).says("lost its lock on a machine")
		s.finishRecovery(command)
	})
}

func TestRecoveryThatHasChangedNoDataCanBeAbandoned(t *testing.T) {
	for _, failsInRecover := range []bool{false, true} {
		disaster(t, 3, lostMajority, func(s *sim, command Request) {
			old, r := s.simCluster, s.newRun(command)
			if failsInRecover {
				r.on("stop n3", func() { s.machine("n3").clockError = time.Hour }).says("n3 was not recovered")
			} else {
				r.on("stop n3", r.kill).says("canceled")
			}
			s.boot(s.machine("n1"))
			s.endFaults()
			s.newRun(Request{}).says("add --abandon-recovery")
			s.boot(s.machine("n2"))
			s.newRun(Request{AbandonRecovery: true}).says("").wantInPlan(t, "abandon")
			s.newRun(Request{AbandonRecovery: true}).says("")
			if s.simCluster != old || !s.grants() {
				t.Errorf("the cluster is %s, and grants: %t; want %s and true", s.id, s.grants(), old.id)
			}
		})
	}
}

func TestRecoveryThatHasChangedDataCannotBeAbandoned(t *testing.T) {
	for name, change := range map[string]string{emptyMajority: "recovers n1", vanishedFiles: "stop n3", "a backup replaces": "sets aside"} {
		disaster(t, 3, name, func(s *sim, command Request) {
			r := s.newRun(command)
			r.on(change, r.kill).says("canceled")
			s.endFaults()
			if o := s.newRun(Request{AbandonRecovery: true}).says("may have changed the nodes' data"); !o.refused {
				t.Errorf("%s: apply ended with %q, want a refusal", name, o.text)
			}
		})
	}
}

func TestRecoveryCanBeRepeatedAfterAPlainRunHasCompletedIt(t *testing.T) {
	disaster(t, 3, emptyMajority, func(s *sim, command Request) {
		s.machine("n3").cutOff = true
		s.newRun(command).says("n3 was started, but does not serve")
		s.endFaults()
		s.newRun(Request{}).says("")
		s.newRun(command).says("")
	})
}

func TestReplacementRevokesTheJoinKeyOnce(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		old, replace := settingsOf(s.machine("n2").files)["HIGHWATER_API_KEY"], Request{Replace: []string{"n2"}}
		s.wipe(s.machine("n2"))
		s.machine("n2").failedMount = "/var/lib/highwater"
		s.newRun(replace).want("nothing is mounted at /var/lib/highwater")
		s.endFaults()
		s.newRun(replace).says("")
		if slices.ContainsFunc(s.machines, func(m *simMachine) bool { return m.accepts(old) }) {
			t.Error("a node accepts the join key of the lost disk, want it revoked")
		}
		if plan := s.newRun(replace).want("").plan; len(plan) > 0 {
			t.Errorf("the repeated command plans %v, want nothing", plan)
		}
	})
}
