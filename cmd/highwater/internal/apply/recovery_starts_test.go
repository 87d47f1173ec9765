package apply

import (
	"context"
	"crypto/tls"
	"testing"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/lease"
)

const usedStart = "an earlier recovery may have resumed that sequence"

// finishByHand is highwater finish-recovery --resume, with the start of a command.
func (s *sim) finishByHand(command Request) {
	s.pass(10 * time.Second)
	s.now(func() {
		s.note("the operator finishes the recovery by hand")
		s.lastToken, s.finished, s.confirmed = max(s.lastToken, s.mark)+1, true, true
		s.hasSequence, s.frozen, s.lastValue = true, false, command.Recovery.Starts[0].Value-1
		for _, m := range s.machines {
			if m.process != nil && m.process.data != nil && m.process.data.cluster == s.simCluster {
				m.process.paused, m.process.data.paused = false, false
			}
		}
	})
	s.pass(10 * time.Second)
	if s.highestValue < command.Recovery.Starts[0].Value {
		s.violate("the sequence has not issued its start")
	}
	s.recovered = nil
}

func noMarks(context.Context, func() (*tls.Config, error)) ([]recovery.GuardMark, error) {
	return nil, nil
}

func startingAt(command Request, start lease.Token) Request {
	return with(command, func(f *Recovery) { f.Starts = []recovery.Start{{Name: simSequence, Value: start}} })
}

func TestStartOfPodsThatWereFinishedByHandIsNotReused(t *testing.T) {
	for name, begin := range map[string]func(*sim, Request){
		"declined": func(s *sim, command Request) { s.newPodRun(with(command, declines)).ends("stays paused") },
		"given to the second run": func(s *sim, command Request) {
			s.newPodRun(with(with(command, declines), func(f *Recovery) { f.Starts = nil })).ends("stays paused")
			s.newPodRun(with(command, declines)).ends("stays paused")
		},
		"killed after the rewrite": func(s *sim, command Request) {
			r := s.newPodRun(command)
			r.once("names the old clusters", r.crash).ends("canceled")
			for name := range s.kube.pods {
				s.kube.deletePod(name)
			}
			s.now(s.sync)
		},
	} {
		t.Run(name, func(t *testing.T) {
			podStory(t, func(s *sim) {
				command := s.sufferOnPods(emptyMajority)
				begin(s, command)
				s.finishByHand(command)
				s.wipe(s.machines[1:]...)
				s.newPodRun(command).stopsNothing(usedStart)
				s.newPodRun(with(with(command, declines), func(f *Recovery) { f.Starts = nil })).ends("stays paused")
				s.newPodRun(command).stopsNothing(usedStart)
				s.newPodRun(startingAt(command, s.highestValue+1)).ends("")
			})
		})
	}
}

func TestStartOfMachinesThatWereFinishedByHandIsNotReused(t *testing.T) {
	disaster(t, 3, withBackup, func(s *sim, command Request) {
		s.newRun(with(command, declines)).says("stays paused")
		s.finishByHand(command)
		s.newRun(with(command, func(f *Recovery) { f.Starts, f.Marks = nil, noMarks })).says("")
		s.wipe(s.machines...)
		s.newRun(command).says(usedStart)
		s.newRun(startingAt(command, s.highestValue+1)).says("")
	})
}

func TestMistypedStartCanBeLoweredWhileTheClusterIsPaused(t *testing.T) {
	podStory(t, func(s *sim) {
		command := s.sufferOnPods(emptyMajority)
		s.newPodRun(with(startingAt(command, 1e9), declines)).ends("stays paused")
		s.newPodRun(command).ends("")
		s.wipe(s.machines[1:]...)
		s.recovered = nil
		s.newPodRun(startingAt(command, s.highestValue+1)).ends("")
	})
}
