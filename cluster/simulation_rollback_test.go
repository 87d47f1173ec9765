package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/lease"
)

// copyVolume copies a node's data directory, as a volume snapshot would. restore crashes the node if it runs, and puts
// the copy back. The node then stays down until its slot is released.
func (s *search) copyVolume(name string) (restore func()) {
	awaitIdle()
	dir := s.config(name).DataDir
	original, _, _ := strings.Cut(dir, "~")
	copied, rollBack := fmt.Sprint(original, "~at", sinceEpoch()), s.ledger.copyDisk(name)
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		s.Errorf("copy the directory of %s: %v", name, err)
	}
	s.note("  copy the volume of %s", name)
	return func() {
		s.note("  restore the volume of %s", name)
		s.faultCrash(s.slot(name))
		s.config(name).DataDir = copied
		s.rolledBack.CompareAndSwap(0, sinceEpoch())
		s.invariants.forgetTerm(s.slot(name))
		rollBack()
	}
}

// maxRollbacks limits faultRollback in one run. Each start can provoke another, and no leader would ever serve.
const maxRollbacks = 4

// faultRollback copies the volumes of some nodes. A little later, those nodes crash and restart on the copies.
func (s *search) faultRollback(slot *slot) func() {
	s.rollbacks++
	if s.rollbacks > maxRollbacks {
		return nil
	}
	names := append(s.peers(slot), slot.name)
	if s.dice.chance(0.25) {
		names = []string{slot.name}
	}
	back := time.Now().Add(s.dice.between(100*time.Millisecond, 3*time.Second))
	restart := back.Add(s.dice.between(time.Millisecond, time.Second))
	for _, name := range names {
		s.repairs = append(s.repairs,
			repair{what: name + " from the copy", at: back, do: s.copyVolume(name)},
			repair{what: "rollback of " + name, at: restart, do: s.slot(name).release})
	}
	return nil
}

// restoreVolumes is a rollback as an operator makes it, with the nodes stopping and starting in any order. It takes
// longer than a storm, so that both branches of the log can have several leaders.
func (s *search) restoreVolumes() {
	r, names, quorum := s.dice, s.shuffled(s.used()), s.Nodes/2+1
	for range pick(r, 0, 0, 0, 0, 2, 3) {
		s.idle(r.between(70*simDay, 140*simDay))
		s.changeLeader()
		s.noticeIdle()
	}
	s.clocks.missetAtBoot = s.has("wrong-clock") // not before, or they would have been wrong for months
	restored := names[:pick(r, 1, quorum-1, quorum, quorum, quorum, s.Nodes-1, s.Nodes)]
	restores := s.copyVolumes(restored)
	for range pick(r, 0, 1, 1, 1, 2) {
		s.changeLeader()
	}
	if r.chance(0.1) {
		s.idle(r.between(simDay, 100*simDay))
	}
	lagging := names[len(restored):max(len(restored), quorum)] // with them, the restored nodes are a majority
	intact := names[len(restored)+len(lagging):]
	s.stopInTurn(lagging)
	s.awaitGrant()
	time.Sleep(r.between(300*time.Millisecond, 4*time.Second))
	if r.chance(0.3) {
		s.compact(intact)
	}
	s.setClocks(names, 0)
	s.checkWarnings()

	stopped := intact[:pick(r, 0, len(intact), len(intact), r.IntN(len(intact)+1))]
	s.stopInTurn(slices.Concat(restored, stopped))
	for _, restore := range restores {
		restore()
	}
	time.Sleep(r.between(10*time.Millisecond, 2*time.Second))
	late := stopped[:pick(r, 0, len(stopped), len(stopped), len(stopped))]
	s.ledger.setReachable(s.boot(slices.Concat(restored, lagging, stopped[len(late):])))
	if len(late) > 0 {
		s.startLate(late)
	}
	s.awaitGrant()
	s.ledger.setReachable(nil)
}

// absentTimeout is the Raft timeout of a leader that must not notice its absence. It stands in for the timers of a
// suspended virtual machine, which do not run.
const absentTimeout = 10 * time.Second

// suspendLeader lets a leader return after the others have elected a successor, and have been restored from copies that
// know nothing of it.
func (s *search) suspendLeader() {
	r, absent := s.dice, s.peers(s.slot(s.leaderName()))[0]
	s.restartWithTimeout(absent, absentTimeout)
	defer s.restartWithTimeout(absent, DefaultRaftTimeout)
	s.waitFor(3*time.Second, func() bool {
		p := s.process(absent)
		return p.responsive() && p.node.Load().Ready() == nil && p.node.Load().MoveLeader(s.ctx, absent) == nil
	})
	s.awaitGrant()
	others := s.shuffled(slices.DeleteFunc(s.used(), func(name string) bool { return name == absent }))
	majority := others[:pick(r, s.Nodes/2+1, s.Nodes/2+1, len(others))]
	away := append([]string{absent}, others[len(majority):]...)
	var restores []func()
	copyMajority := func() {
		for _, name := range majority {
			restores = append(restores, s.copyVolume(name))
		}
	}
	current := r.chance(0.4) // the copies have all that it has committed, so their nodes need not wait for it
	if !current {
		copyMajority()
	}
	time.Sleep(r.between(time.Millisecond, 500*time.Millisecond))
	if r.chance(0.3) {
		s.compact([]string{absent})
	}

	s.note("suspend %v", away)
	s.partition(away, true)
	if current && r.chance(0.5) { // some also store its next entries, but it gets no response
		s.eachLink([]string{absent}, majority[:1+r.IntN(len(majority))], func(l *memnet.Link) { l.Cut = false })
	}
	var granted atomic.Bool
	old := s.process(absent)
	s.goroutines.Go(func() { granted.Store(s.insist(old)) }) // at once, before a tick fills the window
	if current {
		time.Sleep(r.between(5*time.Millisecond, 50*time.Millisecond))
		s.partition(away, true)
		copyMajority()
	}
	s.waitFor(3*time.Second, func() bool { return slices.Contains(majority, s.leaderName()) })
	s.awaitGrant()
	time.Sleep(r.between(100*time.Millisecond, time.Second))
	for _, restore := range restores {
		restore()
	}
	first := pick(r, len(majority), len(majority)-1, len(majority)-1)
	s.boot(majority[:first])
	s.note("resume %v", away)
	s.partition(away, false)
	if r.chance(0.3) {
		s.faultTransfer(s.slot(majority[0]))
	}
	s.goroutines.Go(func() { s.probe(s.ctx, absent) })
	time.Sleep(r.between(time.Second, 3*time.Second))
	s.boot(majority[first:])
	if r.chance(0.5) || len(away) > 1 && r.chance(0.8) { // otherwise it restarts before it notices
		s.waitFor(3*absentTimeout, granted.Load)
	}
}

// stallCommit stalls the leader's disk while its followers' responses to a grant are in transit, and restores the followers
// from copies without that grant. The leader commits it when its disk returns, so they must not grant that resource.
func (s *search) stallCommit() {
	const delay = 20 * time.Millisecond
	s.eachLink(s.names, s.names, func(l *memnet.Link) { l.Delay = delay })
	time.Sleep(time.Second) // until the leader has forgotten the shorter round trips
	s.awaitWindow()
	r, leader := s.dice, s.process(s.leaderName())
	followers := slices.DeleteFunc(s.used(), func(name string) bool { return name == leader.name })
	var restores []func()
	for _, name := range followers {
		restores = append(restores, s.copyVolume(name))
	}
	s.goroutines.Go(func() { s.contend(leader) })
	time.Sleep(r.between(5*time.Millisecond, 30*time.Millisecond))
	s.note("stall the disk of %s", leader.name)
	s.stallDisk(leader.name)
	s.goroutines.Go(func() { s.probe(s.ctx, leader.name) }) // the write that stalls
	time.Sleep(r.between(delay, 10*delay))
	for _, restore := range restores {
		restore()
	}
	s.ledger.setReachable([]*process{leader})
	s.boot(followers)
	follower := s.process(pick(r, followers...))
	s.goroutines.Go(func() { s.contend(follower) })
	time.Sleep(r.between(2*time.Second, 6*time.Second))
	s.note("repair the disk of %s", leader.name)
	s.slowDisk(leader.name, nil)
	s.awaitGrant()
	s.ledger.setReachable(nil)
}

// contend asks a process for the one resource of stallCommit, with more patience than a searchClient has.
func (s *search) contend(p *process) {
	if !p.responsive() {
		return
	}
	r := history.Record{
		Client: "probe", Op: history.OpAcquire, Endpoint: p.name, Invoke: sinceEpoch(),
		Name: "contended", Holder: "contender/" + p.name, TTLMs: time.Minute.Milliseconds(),
	}
	l, err := p.node.Load().Acquire(s.ctx, acquire(r.Name, r.Holder, ms(r.TTLMs)))
	if !p.awake() {
		err = errCrashed
	} else if err == nil {
		setResult(&r, lease.OperationResult{Lease: l})
	}
	r.Return = sinceEpoch()
	setOutcome(&r, err)
	s.record(r)
}

// insist retries an acquire with one idempotency key, and reports whether it succeeded before the process exited.
func (s *search) insist(p *process) bool {
	r := history.Record{Client: "probe", Op: history.OpAcquire, Endpoint: p.name, Invoke: sinceEpoch()}
	r.Name = fmt.Sprint("insist/", r.Invoke)
	for ; p.responsive(); time.Sleep(100 * time.Millisecond) {
		l, err := p.node.Load().Acquire(s.ctx, withKey(acquire(r.Name, r.Name, 5*time.Second), r.Name))
		if err == nil {
			l.Replayed = false // the record spans all attempts
			r.Holder, r.Outcome, r.Return = r.Name, history.OK, sinceEpoch()
			setResult(&r, lease.OperationResult{Lease: l})
			s.record(r)
			return true
		}
	}
	return false
}

func (s *search) restartWithTimeout(name string, timeout time.Duration) {
	s.note("restart %s with a Raft timeout of %v", name, timeout)
	release := s.faultCrash(s.slot(name))
	s.config(name).RaftTimeout = timeout
	release()
}

// copyVolumes copies volumes while their nodes run, during a rolling restart, or after stopping all nodes in turn.
func (s *search) copyVolumes(names []string) (restores []func()) {
	method := pick(s.dice, "running", "running", "rolling", "stopped")
	if method == "stopped" {
		s.stopInTurn(s.used())
	}
	for _, name := range names {
		if method == "rolling" {
			s.stopInTurn([]string{name})
		}
		restores = append(restores, s.copyVolume(name))
		if method == "rolling" {
			s.slot(name).release()
			time.Sleep(s.dice.between(50*time.Millisecond, time.Second))
		}
	}
	if method == "stopped" {
		s.boot(s.used())
	}
	s.awaitGrant()
	return restores
}

// changeLeader restarts the leader or all nodes, and waits for a grant.
func (s *search) changeLeader() {
	names := pick(s.dice, []string{s.leaderName()}, s.used())
	s.stopInTurn(names)
	s.boot(names)
	s.awaitGrant()
}

// stopInTurn stops nodes in a random order, usually as SIGTERM does, so that each leader hands over.
func (s *search) stopInTurn(names []string) {
	fault := findFault(pick(s.dice, "shutdown", "shutdown", "shutdown", "crash", "power-off"))
	for _, name := range s.shuffled(names) {
		s.note("%s %s", fault.name, name)
		fault.inject(s, s.slot(name))
		s.waitFor(5*time.Second, func() bool { return !s.process(name).alive() })
		s.process(name).crash()
		time.Sleep(s.dice.between(time.Millisecond, 500*time.Millisecond))
	}
}

// boot starts nodes in a random order, and returns the processes that ran before a majority of the others did.
func (s *search) boot(names []string) (first []*process) {
	s.setClocks(names, 0)
	if s.clocks.missetAtBoot && s.dice.chance(0.5) {
		s.missetClocks(pick(s.dice, names, names[:1]))
	}
	for _, n := range s.running() {
		first = append(first, s.process(n.cfg.NodeID))
	}
	longest := pick(s.dice, 10*time.Millisecond, 10*time.Millisecond, time.Second)
	for _, name := range s.shuffled(names) {
		s.slot(name).release()
		s.waitFor(time.Second, func() bool { return s.process(name).responsive() })
		if len(first) <= s.Nodes/2 {
			first = append(first, s.process(name))
		}
		time.Sleep(s.dice.between(time.Millisecond, longest))
	}
	return first
}

// startLate starts nodes with newer data while the others elect a leader, or after they have begun to serve. Sometimes
// the others must then elect another.
func (s *search) startLate(names []string) {
	r := s.dice
	if r.chance(0.7) {
		s.awaitGrant()
	} else {
		time.Sleep(r.between(DefaultRaftTimeout, 3*time.Second))
	}
	leader := s.leaderName()
	s.boot(names)
	if r.chance(0.4) {
		s.ledger.setReachable(nil)
		time.Sleep(r.between(time.Millisecond, time.Second))
		restarted := pick(r, []string{leader}, []string{leader}, s.used())
		s.stopInTurn(restarted)
		s.boot(restarted)
	}
	time.Sleep(r.between(500*time.Millisecond, 2*time.Second))
}
