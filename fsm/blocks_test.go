package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// restoreAsPlanned stages an empty restore, and applies at most that many entries of its plan. It returns their number.
func (l *testLog) restoreAsPlanned(c Restore, most int) (entries int) {
	l.t.Helper()
	c.Chunks = 1
	l.ok(l.now, Stage{Restore: c.Restore})
	for commands := range l.planRestore(c) {
		for i, r := range l.at(l.now, commands...) {
			if r.Err != nil {
				l.t.Fatalf("%+v: %v", commands[i], r.Err)
			}
		}
		if entries++; entries == most {
			break
		}
	}
	return entries
}

// withLeasesOfEachKind returns a state at 1000 ms, and when each resource would be free if its holder had crashed.
func withLeasesOfEachKind(t *testing.T) (*testLog, map[string]int64) {
	l := newLog(t, 1000)
	l.ok(0, RaiseLevel{Level: LevelRollback})
	session := lease.SessionID{1}
	l.ok(0, CreateSession{ID: session, Holder: "s", TTL: 50_000})
	for _, c := range []Acquire{
		{Resources: []string{"plain"}, TTL: 120_000, Caller: lease.Caller{Name: "tenant"}},
		{Resources: []string{"one", "other"}, TTL: 30_000},
		{Resources: []string{"on-session"}, Session: session},
		{Resources: []string{"pool"}, TTL: 40_000, Limit: 1},
		{Resources: []string{"delayed"}, TTL: 90_000, LockDelay: 10_000},
		{Resources: []string{"short-hold"}, TTL: 70_000, MinHold: 5000},
		{Resources: []string{"long-hold"}, TTL: 5000, MinHold: 80_000},
	} {
		c.Holder = "h"
		l.ok(0, c)
	}
	l.ok(1000, waiting("plain", 1))
	return l, map[string]int64{
		"plain": 120_000, "one": 30_000, "other": 30_000, "on-session": 50_000, lease.SlotName("pool", 0): 40_000,
		"delayed": 100_000, "short-hold": 70_000, "long-hold": 80_000,
	}
}

func TestEndedLeasesBlockTheirResourcesUntilTheirDeadlines(t *testing.T) {
	restore := func(l *testLog, generation byte) {
		l.restoreAsPlanned(Restore{AtLeast: 5_000_000, Delay: 1001, Generation: lease.Generation{generation}}, 0)
	}
	survive := func(l *testLog, generation byte) {
		(&Machine{state: l.State}).Survive(5_000_000, 1001, l.wall, lease.Generation{generation})
	}
	for name, steps := range map[string][]func(*testLog, byte){
		"restore": {restore}, "survivor": {survive},
		"two restores": {restore, restore}, "survivor and finish": {survive, restore}, "restore and survivor": {restore, survive},
	} {
		t.Run(name, func(t *testing.T) {
			l, free := withLeasesOfEachKind(t)
			if got := l.longestBlock(); got != 119*time.Second {
				t.Errorf("longestBlock = %v, want 1m59s", got)
			}
			for i, step := range steps {
				step(l, byte(i+1))
				if l.floor != 5_000_000 || l.counter != l.floor || l.leases.resources()+l.sessions.Len() > 0 || len(l.Query(Waiting{}).Requests) > 0 {
					t.Fatalf("the state is %+v, want the floor, and no lease, session or client's wait", l.Info())
				}
				l.at(l.now + 1001)
			}
			loaded, err := ReadSnapshot(bytes.NewReader(bytesOf(t, l.State)))
			if err != nil {
				t.Fatal(err)
			}
			l.State = loaded
			for now := int64(4000); now <= 121_000; now += 250 {
				l.at(now)
				for resource, at := range free {
					if vacant := l.vacant(resource); vacant && now <= at || !vacant && now > at+250 {
						t.Fatalf("at %d, %s is vacant: %t; want it blocked until %d", now, resource, vacant, at)
					}
				}
			}
		})
	}
}

func TestRevokeEndsABlock(t *testing.T) {
	l, _ := withLeasesOfEachKind(t)
	l.restoreAsPlanned(Restore{Generation: lease.Generation{1}}, 0)
	l.refused(3000, acquire("plain", 1000), lease.CodeLeaseHeld)
	l.refused(3000, Revoke{Resource: "plain", Caller: lease.Caller{Name: "stranger"}}, lease.CodeForbidden)
	l.ok(3000, Revoke{Resource: "plain", Caller: lease.Caller{Operate: true}})
	l.ok(3000, acquire("plain", 1000))
}

func TestSurvivorBlocksTheLongestLeasesThatFitInItsMemory(t *testing.T) {
	l := newLog(t, 1000)
	l.ok(0, RaiseLevel{Level: LevelRollback})
	for i := range 100 {
		l.ok(0, acquire(fmt.Sprint(i), int64(60_000+i)))
	}
	l.budget = l.size() * 4 / 3 // they fill its capacity
	(&Machine{state: l.State}).Survive(0, 0, l.wall, lease.Generation{1})
	if l.vacant("99") || !l.vacant("0") || l.size() > l.capacity()+2*minHoldBytes {
		t.Errorf("%d blocks take %d of %d bytes, want the longest that fit", l.minHolds.Len(), l.size(), l.capacity())
	}
}

func TestRefusedRestoreBlocksAndRevokesNothing(t *testing.T) {
	l, _ := withLeasesOfEachKind(t)
	for commands := range l.planRestore(Restore{AtLeast: 5_000_000, Generation: lease.Generation{1}}) { // it was not staged
		if len(commands) != 1 {
			t.Fatalf("the plan is %+v, want only the restore", commands)
		}
		l.refused(l.now, commands[0], lease.CodeRefused)
	}
}

func TestBlocksOfManyLeasesTakeSeveralEntries(t *testing.T) {
	const leases = 1000
	for _, interrupted := range []bool{false, true} {
		l := newLog(t, 1000)
		commands := []Command{RaiseLevel{Level: LevelRollback}}
		for i := range leases {
			commands = append(commands, acquire(fmt.Sprint(strings.Repeat("r", 400), i), 60_000))
		}
		l.at(0, commands...)
		c := Restore{AtLeast: 5_000_000, Delay: 1001, Generation: lease.Generation{1}}
		if interrupted { // the next leader gets the retry
			l.restoreAsPlanned(c, 1)
		}
		entries := l.restoreAsPlanned(c, 0)
		if l.floor != c.AtLeast || l.grantsFrom != 1001 || !interrupted && (entries < 2 || l.minHolds.Len() != leases) {
			t.Errorf("%d entries have left %+v with %d blocks, want the floor, its pause and each block", entries, l.Info(), l.minHolds.Len())
		}
	}
}
