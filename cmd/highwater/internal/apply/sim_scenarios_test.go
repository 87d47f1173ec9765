package apply

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// story runs a script in a world without machines.
func story(t *testing.T, script func(*sim)) {
	t.Helper()
	s := simulate(t, 1, script)
	if s.violation != "" || t.Failed() {
		t.Errorf("the simulation found the violation %q, after these events:\n%s", s.violation, strings.Join(s.events, "\n"))
	}
}

// scenario runs a script against a simulated cluster that highwater apply has adopted. n3 is the leader. At the end,
// a run without flags must succeed.
func scenario(t *testing.T, size int, script func(*sim)) {
	t.Helper()
	story(t, func(s *sim) {
		s.startByHand(size)
		s.finish(Request{})
		s.leader = s.members[2]
		script(s)
		s.finish(Request{})
	})
}

// on causes a fault when the run first makes a change.
func (r *simRun) on(change string, fault func()) *simRun {
	r.after = func(text string) {
		if strings.HasPrefix(text, change) {
			r.after = nil
			fault()
		}
	}
	return r
}

// want runs the command, which must say a text and stop only these nodes. The empty text stands for exit code 0.
func (r *simRun) want(text string, stopped ...string) outcome {
	r.t.Helper()
	o := r.apply()
	if !strings.Contains(o.text, text) || text == "" && o.text != "" || !slices.Equal(r.stopped, stopped) {
		r.t.Errorf("apply stopped %v and ended with %q, want %v and %q", r.stopped, o.text, stopped, text)
	}
	return o
}

func (s *sim) wantSetting(id, name, want string) {
	s.t.Helper()
	if got := settingsOf(s.machine(id).files)[name]; got != want {
		s.t.Errorf("the machine of %s has %s=%s, want %q", id, name, got, want)
	}
}

func TestRestartedNodeIsNotBlamedForAnotherOne(t *testing.T) {
	for _, size := range []int{3, 5} {
		scenario(t, size, func(s *sim) {
			s.set(s.nodeIDs(), "HIGHWATER_MAX_WAIT", "9s")
			s.newRun(Request{}).on("restart n1", func() { s.powerOff(s.machine("n3")) }).want("another node does not serve (n3)", "n1")
			s.wantSetting("n1", "HIGHWATER_MAX_WAIT", "9s")
		})
	}
}

func TestNodeIsNotRestartedIfAnotherDiesDuringItsInstallation(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		s.set(s.nodeIDs(), "HIGHWATER_MAX_WAIT", "9s")
		s.machine("n1").slowness = 20 * time.Second
		s.newRun(Request{Package: s.packagePath(oldRelease)}).on("install n1", func() { s.machine("n2").stop() }).want("cannot spare it")
		s.wantSetting("n1", "HIGHWATER_MAX_WAIT", "")
	})
}

func TestSettingIsUndoneWithoutARestartIfTheQuorumNeedsTheNode(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		s.set(s.nodeIDs(), harmfulSetting, closesAPI)
		s.harmed = true
		s.newRun(Request{}).on("restart n1", func() { s.machine("n3").stop() }).want("NOT RESTARTED AGAIN", "n1")
		s.wantSetting("n1", harmfulSetting, "")
	})
}

func TestNewCADoesNotSignWhileNoMachineCanBeAsked(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		trust := s.newRun(Request{RotateCA: setup.Trust})
		trust.sshDown[s.machine("n3")] = true
		trust.want("n3 cannot be used")
		sign := s.newRun(Request{RotateCA: setup.Sign})
		for _, m := range s.machines {
			sign.sshDown[m] = true
		}
		sign.want("refused, and nothing was changed:\n  this step of the CA's rotation needs every machine")
	})
}

func TestOldCAIsNotDroppedWhileOneMachineStillNeedsIt(t *testing.T) {
	for _, copiedTheCAs := range []bool{false, true} {
		scenario(t, 3, func(s *sim) {
			s.newRun(Request{RotateCA: setup.Trust}).want("")
			n1 := s.machine("n1")
			before := maps.Clone(n1.files)
			n1.diesInCopy = true
			s.newRun(Request{RotateCA: setup.Sign}).want("the copy to n1 failed")
			maps.Copy(n1.files, pick(before, []string{caFile, "n1.crt", "n1.key"}))
			if copiedTheCAs {
				n1.files[caFile] = s.machine("n2").files[caFile]
			}
			s.endFaults()
			s.newRun(Request{RotateCA: setup.Finish}).want("n1: a step of the CA's rotation has not reached this machine")
			s.newRun(Request{}).want("")
			s.newRun(Request{RotateCA: setup.Finish}).want("")
		})
	}
}

func TestDirectoryKeepsAMemberThatNoLeaderCouldRemove(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		s.machine("n1").stop()
		s.machine("n2").stop()
		s.pass(5 * time.Second)
		if o := s.newRun(Request{Remove: []string{"n2"}}).want("add --start n1"); !o.refused {
			t.Errorf("apply ended with %q, want a refusal", o.text)
		}
	})
}

func TestRunThatHasLostItsLocksChangesNothingMore(t *testing.T) {
	scenario(t, 5, func(s *sim) {
		s.machine("n5").stop()
		s.pass(5 * time.Second)
		r := s.newRun(Request{Remove: []string{"n5"}})
		r.on("disable n5", func() { r.sever(false, s.machines[:2]...) }).want("lost its lock")
		if s.member("n5") == nil {
			t.Error("n5 was removed, want it to stay a member")
		}

		s.finish(r.request)
		s.revoke()
		r = s.newRun(Request{})
		r.confirming = func() { r.sever(true, s.machines...) }
		if !r.want("lost its connections").refused {
			t.Error("the run has updated the directory, want no change")
		}
	})
}

func TestInstallationWaitsFiveMinutesForDpkg(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		request := Request{Package: s.packagePath(oldRelease)}
		s.machine("n1").dpkgBusyUntil = time.Now().Add(9 * time.Minute)
		s.newRun(request).want("locked by another process")
		s.newRun(request).want("", "n1", "n2", "n3")
	})
}

func TestRunFailsIfANodeComesBackWithAnotherVersion(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		request := Request{Package: s.packagePath(oldRelease)}
		s.machine("n1").pinned = currentRelease
		s.newRun(request).want("it runs v0.19.0, but the package has v0.18.0", "n1")
		s.finish(request)
	})
}

func TestRunFailsWhileTheClusterIsFull(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		s.full = "its smallest memory limit is 64 MiB, on n3"
		s.newRun(Request{}).want("new leases are refused: " + s.full)
		// A full cluster must not prevent the restarts that can give it more memory.
		s.newRun(Request{Restart: true}).want(s.full, "n1", "n2", "n3")
		s.full = ""
	})
}

func TestNodeThatServesHasDataWhereverItsUnitKeepsThat(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		s.machine("n2").hidesData = true
		s.newRun(Request{Replace: []string{"n2"}}).want("")
	})
}

func TestReplacementDoesNotEvictAMemberThatHasComeBack(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		n2 := s.machine("n2")
		n2.hidesData, n2.cutOff = true, true
		s.pass(5 * time.Second)
		r := s.newRun(Request{Replace: []string{"n2"}})
		r.confirming = func() { n2.cutOff = false }
		r.want("n2 was not removed: it is a healthy member")
	})
}

func TestLyingMachineFailsTheRun(t *testing.T) {
	for problem, lie := range map[string]func(s *sim, request *Request){
		"n2 has not loaded the directory's API keys": func(s *sim, _ *Request) {
			s.machine("n2").keepsOldKeys = true
			s.revoke()
		},
		"n2: its process does not have the directory's HIGHWATER_MAX_WAIT": func(s *sim, _ *Request) {
			s.machine("n2").overridesSetting = true
			s.set([]string{"n2"}, "HIGHWATER_MAX_WAIT", "9s")
		},
		"n2: its service does not run": func(s *sim, request *Request) {
			s.machine("n2").hidesProcess, request.Start = true, []string{"n2"}
		},
		"n2: it runs v0.19.0, but the package has v0.18.0": func(s *sim, request *Request) {
			s.machine("n2").stop()
			s.machine("n2").pinned, request.Start, request.Package = currentRelease, []string{"n2"}, s.packagePath(oldRelease)
		},
		"n4 was started, but does not serve": func(s *sim, request *Request) {
			request.Nodes, request.Package = s.newNodes(1), s.packagePath(s.release)
			s.machine("n4").neverCatchesUp = true
		},
		"n2 does not serve":          func(s *sim, _ *Request) { s.machine("n2").cutOff = true },
		"the cluster is not healthy": func(s *sim, _ *Request) { s.machine("n2").lacksALink = true },
	} {
		scenario(t, 3, func(s *sim) {
			var request Request
			lie(s, &request)
			s.pass(5 * time.Second)
			s.newRun(request).says(problem)
		})
	}
}

func TestPauseJustBeforeARestartPreventsIt(t *testing.T) {
	scenario(t, 5, func(s *sim) {
		s.machine("n1").cutOff = true // so that its restart needs no healthy cluster
		s.pass(5 * time.Second)
		s.newRun(Request{Restart: true}).on("copies to n1", func() { s.pause(s.machine("n2")) }).want("n2 is paused")
		if n1 := s.machine("n1"); !n1.stoppedAt.IsZero() {
			t.Error("n1 was restarted, want it left alone")
		}
	})
}

func TestRemovedMachineTakesNoValidKeyWithIt(t *testing.T) {
	scenario(t, 5, func(s *sim) {
		request := Request{Remove: []string{"n4", "n5"}}
		s.lose(s.machine("n5"))
		s.pass(5 * time.Second)
		s.newRun(request).says("")
		if s.machine("n1").accepts(settingsOf(s.machine("n5").files)["HIGHWATER_API_KEY"]) {
			t.Error("n1 accepts the join key of n5, want it revoked")
		}
		before := s.readNodes()["n1"]
		s.newRun(request).says("")
		if names := differing(before, s.readNodes()["n1"]); len(names) > 0 {
			t.Errorf("the repeated command changed %v, want nothing", names)
		}
	})
}

func TestRevocationDoesNotDependOnTheCheck(t *testing.T) {
	for _, cause := range []func(*sim){
		func(s *sim) { s.set(s.nodeIDs(), harmfulSetting, failsCheck) },
		func(s *sim) {
			for _, m := range s.machines {
				m.failsCheck = true
			}
		},
	} {
		scenario(t, 3, func(s *sim) {
			cause(s)
			s.harmed = true
			s.revoke()
			s.edit(authFile, `"operator"`, keyLine("unchecked"))
			s.newRun(Request{Restart: true, Nodes: s.newNodes(1), Package: s.packagePath(s.release)}).want("only API keys are revoked")
			names := slices.Sorted(maps.Values(apiKeys(s.machine("n1").files)))
			if want := []string{"app1", "app2", "join", "operator"}; !slices.Equal(names, want) || len(s.nodeIDs()) != 3 {
				t.Errorf("n1 has the API keys %v, and the directory the nodes %v; want %v and three", names, s.nodeIDs(), want)
			}
			s.wantSetting("n1", harmfulSetting, "")
		})
	}
}

func TestMachineThatCannotRunTheCheckLosesARevokedKey(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		s.machine("n2").cannotCheck = true
		s.set([]string{"n2"}, "HIGHWATER_MAX_WAIT", "9s")
		s.revoke()
		s.newRun(Request{}).want("n2 cannot be used, so it keeps its old settings")
	})
}

func TestNoAddressIsDroppedWhileNoNodeAnswers(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		r := s.newRun(Request{Remove: []string{"n2"}})
		for _, m := range s.machines {
			r.apiDown[m] = true
		}
		r.want("no node answers")
	})
}

func TestNodeThatCannotJoinIsExplained(t *testing.T) {
	scenario(t, 3, func(s *sim) {
		request := Request{Nodes: s.newNodes(1), Package: s.packagePath(s.release)}
		s.machine("n4").cutOff = true
		s.newRun(request).want("it has not joined a cluster")
	})
}

func TestMemberThatWasNotRemovedStillStartsAfterAReboot(t *testing.T) {
	scenario(t, 5, func(s *sim) {
		r := s.newRun(Request{Remove: []string{"n5"}})
		r.on("disable n5", func() {
			for _, m := range s.machines[:3] {
				m.cutOff = true
			}
		})
		r.want("n5 was not removed")
		if !s.machine("n5").enabled {
			t.Error("n5 is disabled, want it enabled again")
		}
		s.finish(r.request)
	})
}
