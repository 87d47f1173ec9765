package cluster

import (
	"slices"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
)

// repair ends a fault at a time or, if after is set, shortly after an earlier event of that kind.
type repair struct {
	what  string
	at    time.Time
	after eventKind
	do    func()
}

// strike is a fault that is due.
type strike struct {
	at   time.Time
	node string
}

// maxReactions limits the faults that events provoke in one storm. A fault that restarts several nodes causes several
// events, so their number could grow exponentially.
const maxReactions = 64

// storm injects and repairs faults for about d. The faults that are in progress at its end remain.
//
// Faults come at random times, in bursts, and just after events. Repairs and the end of the storm can follow events
// too. No fault is tied to a kind of event.
func (s *search) storm(d time.Duration) {
	r := s.dice
	s.repairAll()
	s.note("storm")
	for _, slot := range s.slots {
		s.ordinaryDisk(slot.name)
		s.eachLink([]string{slot.name}, s.names, func(l *memnet.Link) { *l = s.Link })
	}
	if s.Window > 0 {
		s.awaitWindow()
		s.burst() // the first fault follows at once
	}
	for len(s.events) > 0 {
		<-s.events
	}
	end, endAfter := time.Now().Add(d), pick(r, "", eventElected, eventInstall, eventInstall, eventMembers)
	earliestEnd, next := time.Now().Add(d/3), time.Now()
	began, reactions := next, 0
	var strikes []strike
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case e := <-s.events:
			if e.kind == endAfter && time.Now().After(earliestEnd) {
				end = earlier(end, s.soon())
			}
			s.hastenRepairs(e)
			if reactions < maxReactions && r.chance(s.Reactions) && (e.kind != eventSnapshot || r.chance(0.1)) {
				reactions++
				strikes = append(strikes, strike{s.soon(), pick(r, e.node, e.node, s.leaderName(), s.anyName())})
			}
		case <-timer.C:
		}
		now := time.Now()
		if !now.Before(end) {
			return
		}
		if !now.Before(next) {
			strikes = append(strikes, strike{now, pick(r, s.leaderName(), s.anyName())})
			next = now.Add(time.Duration(r.ExpFloat64() * float64(s.FaultGap)))
		}
		if i := slices.IndexFunc(strikes, func(k strike) bool { return !k.at.After(now) }); i >= 0 {
			node := strikes[i].node
			strikes = slices.Delete(strikes, i, i+1)
			if s.Window > 0 && now.Sub(began) > time.Millisecond && r.chance(0.25) {
				s.burst()
			}
			s.inject(node)
			if r.chance(0.3) {
				strikes = append(strikes, strike{s.soon(), pick(r, node, node, s.anyName())})
			}
		}
		wake := earlier(earlier(end, next), s.repairDue(end))
		for _, k := range strikes {
			wake = earlier(wake, k.at)
		}
		timer.Reset(time.Until(wake))
	}
}

// hastenRepairs brings forward the repairs that wait for an event, and the end of other nodes' stalled writes.
func (s *search) hastenRepairs(e event) {
	for i, fix := range s.repairs {
		if fix.after == e.kind {
			at := pick(s.dice, s.soon(), s.within(DefaultRaftTimeout))
			s.repairs[i].at, s.repairs[i].after = earlier(fix.at, at), ""
		}
	}
	for _, slot := range s.slots {
		if e.kind.major() && slot.name != e.node && slot.stalled.Swap(false) {
			at := s.within(heartbeatSpan)
			s.repairs = append(s.repairs, repair{what: "stalled write of " + slot.name, at: at, do: func() {
				s.ordinaryDisk(slot.name)
			}})
		}
	}
}

// heartbeatSpan is the longest interval between two of Raft's heartbeats.
const heartbeatSpan = DefaultRaftTimeout / 5

// soon returns a time within an election timeout, and often before the next heartbeat.
func (s *search) soon() time.Time {
	if s.dice.chance(0.5) {
		return s.within(heartbeatSpan)
	}
	return time.Now().Add(s.dice.between(memnet.Latency, DefaultRaftTimeout))
}

func (s *search) within(d time.Duration) time.Time {
	return time.Now().Add(time.Duration(s.dice.Int64N(int64(d))))
}

// inject injects one of the mix's faults, and schedules its repair.
func (s *search) inject(node string) {
	r := s.dice
	name := pick(r, s.Faults...)
	s.note("%s %s", name, node)
	do := findFault(name).inject(s, s.slot(node))
	if do == nil {
		return
	}
	fix := repair{what: name + " " + node, do: do}
	if s.Long && r.chance(0.7) {
		fix.at = time.Now().Add(s.FaultTime)
	} else if r.chance(0.4) {
		fix.at = time.Now().Add(r.between(pick(r, time.Millisecond, DefaultRaftTimeout), s.FaultTime))
	} else {
		fix.at = time.Now().Add(s.FaultTime)
		fix.after = pick(r, eventCampaign, eventElected, eventElected, eventElected, eventSnapshot, eventReturn)
	}
	s.repairs = append(s.repairs, fix)
}

// repairDue makes the repairs that are due, and returns when the next one is, but no later than limit.
func (s *search) repairDue(limit time.Time) time.Time {
	s.repairs = slices.DeleteFunc(s.repairs, func(fix repair) bool {
		if fix.at.After(time.Now()) {
			limit = earlier(limit, fix.at)
			return false
		}
		s.note("repair %s", fix.what)
		fix.do()
		return true
	})
	return limit
}

// repairAll ends all faults, those of the mix's links and disks too.
func (s *search) repairAll() {
	s.repairOnly(s.names)
	repairDNS(s.slots)
}

// repairOnly makes some nodes run, with perfect disks and perfect links between them. No other fault is
// repaired afterwards, not even DNS.
func (s *search) repairOnly(names []string) {
	s.repairs = nil
	s.setClocks(names, 0)
	for _, name := range names {
		slot, p := s.slot(name), s.process(name)
		s.crashAtWrite(name, 0)
		s.slowDisk(name, nil)
		slot.repairReads()
		if p != nil && slot.closing.Load() {
			p.crash()
		} else if p != nil {
			p.resume()
		}
		s.sim.machine(name).host.SetUnplugged(false)
		slot.release()
		for _, to := range names {
			s.sim.network.Heal(s.sim.machine(name).host, s.sim.machine(to).host)
		}
	}
}

func (s *slot) release() {
	s.held.Store(false)
	s.wake.Notify()
}

func (s *search) slot(name string) *slot { return s.slots[slices.Index(s.names, name)] }

// used returns the names of the slots that are not spare.
func (s *search) used() []string {
	return slices.DeleteFunc(slices.Clone(s.names), func(name string) bool { return s.slot(name).spare.Load() })
}

func (s *search) anyName() string {
	if used := s.used(); len(used) > 0 {
		return pick(s.dice, used...)
	}
	return s.names[0]
}

// leaderName returns the node that claims to lead in the latest term, or any if none does.
func (s *search) leaderName() string {
	name, term := s.anyName(), uint64(0)
	for _, n := range s.running() {
		if l := n.leader.current(); l.self && l.term > term {
			name, term = n.cfg.NodeID, l.term
		}
	}
	return name
}
