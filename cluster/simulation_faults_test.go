package cluster

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/lease"
)

// maxWrite is the longest that a simulated disk write takes, unless the disk stalls.
const maxWrite = 500 * time.Millisecond

type searchFault struct {
	name  string
	share float64 // roughly, of the runs that have it
	// inject returns the repair, or nil if none is needed.
	inject func(*search, *slot) (repair func())
}

var searchFaults = []searchFault{
	{"crash", 0.25, (*search).faultCrash},
	{"power-off", 0.2, (*search).faultPowerOff},
	{"reboot", 0.35, (*search).faultReboot},
	{"crash-at-write", 0.35, (*search).faultCrashAtWrite},
	{"crash-all", 0.05, (*search).faultCrashAll},
	{"shutdown", 0.15, (*search).faultShutdown},
	{"pause", 0.25, (*search).faultPause},
	{"slow-disk", 0.35, (*search).faultSlowDisk},
	{"stalled-disk", 0.2, (*search).faultStalledDisk},
	{"slow-read", 0.2, (*search).faultSlowRead},
	{"isolate", 0.3, (*search).faultIsolate},
	{"cut", 0.35, (*search).faultCut},
	{"reset", 0.25, (*search).faultReset},
	{"firewall", 0.15, (*search).faultFirewall},
	{"dns", 0.1, (*search).faultDNS},
	{"move", 0.1, (*search).faultMove},
	{"copy", 0.05, (*search).faultCopy},
	{"delay", 0.3, (*search).faultDelay},
	{"thin", 0.2, (*search).faultThin},
	{"transfer", 0.35, (*search).faultTransfer},
	{"membership", 0.15, (*search).faultMembership},
	{"restore", 0.06, (*search).faultRestore},
	{"diverge", 0.06, (*search).faultDiverge},
	{"rollback", 0.07, (*search).faultRollback},
	{"wrong-clock", 0.03, (*search).faultWrongClock},
}

// excludes lists the faults that a run cannot have together with another, because no check would hold.
var excludes = map[string][]string{
	"diverge":     {"membership", "restore", "rollback"}, // right nodes must be a majority, and backups right
	"rollback":    {"membership", "diverge"},             // copies with other members can form two clusters
	"wrong-clock": {"restore"},                           // a restore refuses clocks that differ
}

func faultNames() (names []string) {
	for _, f := range searchFaults {
		names = append(names, f.name)
	}
	for _, c := range searchScenarios {
		names = append(names, c.name)
	}
	return names
}

func findFault(name string) searchFault {
	return searchFaults[slices.IndexFunc(searchFaults, func(f searchFault) bool { return f.name == name })]
}

// stop applies a fault to a node's process, and keeps the node from restarting.
func (s *search) stop(slot *slot, fault func(*process)) (repair func()) {
	slot.held.Store(true)
	if p := s.process(slot.name); p != nil {
		fault(p)
	}
	return slot.release
}

func (s *search) faultCrash(slot *slot) func() { return s.stop(slot, (*process).crash) }

func (s *search) faultPowerOff(slot *slot) func() { return s.stop(slot, (*process).powerOff) }

// faultReboot takes a machine's network down shortly before its process, and brings it up first.
func (s *search) faultReboot(slot *slot) func() {
	host, p := s.sim.machine(slot.name).host, s.process(slot.name)
	if p == nil {
		return nil
	}
	slot.held.Store(true)
	host.SetUnplugged(true)
	at := time.Now().Add(s.dice.between(30*time.Millisecond, DefaultRaftTimeout))
	s.repairs = append(s.repairs, repair{what: "network of " + slot.name, at: at, do: func() {
		p.crash()
		host.SetUnplugged(false)
	}})
	return slot.release
}

func (s *search) faultCrashAtWrite(slot *slot) func() {
	slot.held.Store(true)
	s.crashAtWrite(slot.name, 1+s.dice.IntN(6))
	return slot.release // if it has not crashed by then, it will restart at once
}

func (s *search) faultCrashAll(*slot) func() {
	// Each repair starts several nodes, and each start can attract this fault, so overlapping ones would multiply.
	if !slices.ContainsFunc(s.slots, func(slot *slot) bool { return !slot.held.Load() }) {
		return nil
	}
	for _, slot := range s.slots {
		s.faultCrash(slot)
	}
	return func() {
		for _, slot := range s.slots {
			slot.release()
		}
	}
}

func (s *search) faultShutdown(slot *slot) func() {
	return s.stop(slot, func(p *process) {
		if p.responsive() && !slot.closing.Swap(true) {
			p.shutDown()
		}
	})
}

func (s *search) faultPause(slot *slot) func() {
	p := s.process(slot.name)
	if p == nil {
		return nil
	}
	p.pause()
	return p.resume
}

// ordinaryDisk gives a node the disk of the mix.
func (s *search) ordinaryDisk(name string) {
	slot, r := s.slot(name), s.dice.fork()
	s.slowDisk(name, func() time.Duration {
		stalls := slot.stalls.Swap(false)
		slot.stalled.Store(stalls)
		if stalls {
			return pick(r, maxWrite, maxWrite, r.between(20*time.Millisecond, maxWrite))
		}
		return time.Duration(float64(s.Write) * r.Float64() * r.Float64()) // mostly short, so that writes overtake
	})
}

func (s *search) faultSlowDisk(slot *slot) func() {
	names := pick(s.dice, []string{slot.name}, []string{slot.name}, s.names)
	longest := s.dice.between(50*time.Millisecond, maxWrite)
	s.note("  writes of %v take up to %v", names, longest)
	for _, name := range names {
		s.slowDisk(name, func() time.Duration { return rand.N(longest) })
	}
	return func() {
		for _, name := range names {
			s.ordinaryDisk(name)
		}
	}
}

// faultStalledDisk blocks a node's writes, usually for longer than storage.StallTimeout. Unlike a paused node, it still
// hears its peers and reports its status.
func (s *search) faultStalledDisk(slot *slot) func() {
	length := s.dice.between(time.Second, 6*time.Second)
	s.note("  for %v", length)
	s.stallDisk(slot.name)
	s.repairs = append(s.repairs, repair{what: "disk of " + slot.name, at: time.Now().Add(length), do: func() {
		s.ordinaryDisk(slot.name)
	}})
	return nil
}

// stallDisk blocks a node's next writes until it gets another disk.
func (s *search) stallDisk(name string) { s.slowDisk(name, func() time.Duration { return time.Hour }) }

func (s *search) eachLink(from, to []string, change func(*memnet.Link)) {
	for _, a := range from {
		for _, b := range to {
			if a != b {
				s.sim.link(a, b, change)
			}
		}
	}
}

// peers returns one, some or all of the other nodes.
func (s *search) peers(slot *slot) []string {
	names := s.shuffled(slices.DeleteFunc(s.used(), func(name string) bool { return name == slot.name }))
	return names[:min(len(names), pick(s.dice, 1, 2, len(names)))]
}

// degrade changes the links to, from or between a node and some peers.
func (s *search) degrade(slot *slot, change, undo func(*memnet.Link)) func() {
	from, to := []string{slot.name}, s.peers(slot)
	if s.dice.chance(0.5) {
		from, to = to, from
	}
	both := s.dice.chance(0.4)
	var shown memnet.Link
	change(&shown)
	s.note("  from %v to %v, and back: %v: %+v", from, to, both, shown)
	apply := func(f func(*memnet.Link)) {
		s.eachLink(from, to, f)
		if both {
			s.eachLink(to, from, f)
		}
	}
	apply(change)
	return func() { apply(undo) }
}

func (s *search) faultCut(slot *slot) func() {
	return s.degrade(slot, func(l *memnet.Link) { l.Cut = true }, func(l *memnet.Link) { l.Cut = false })
}

func (s *search) faultDelay(slot *slot) func() {
	spread, loss := s.dice.between(20*time.Millisecond, time.Second), pick(s.dice, 0, 0.1, 0.3)
	return s.degrade(slot,
		func(l *memnet.Link) { l.Spread, l.Loss = spread, loss },
		func(l *memnet.Link) { l.Spread, l.Loss = s.Link.Spread, s.Link.Loss })
}

func (s *search) faultThin(slot *slot) func() {
	rate := pick(s.dice, 2<<10, 10<<10, 50<<10)
	return s.degrade(slot, func(l *memnet.Link) { l.Rate = rate }, func(l *memnet.Link) { l.Rate = s.Link.Rate })
}

// faultIsolate cuts a node, and in a larger cluster sometimes a second one, from the rest.
func (s *search) faultIsolate(slot *slot) func() {
	side := []string{slot.name}
	if s.Nodes > 3 && s.dice.chance(0.5) {
		side = append(side, s.anyName())
		s.note("  with %s", side[1])
	}
	s.partition(side, true)
	if len(side) > 1 && s.dice.chance(0.5) { // the second returns later
		s.repairs = append(s.repairs, repair{what: "isolate " + side[1], at: time.Now().Add(s.FaultTime), do: func() {
			s.partition(side[1:], false)
		}})
		return func() { s.partitionFrom(side[:1], s.others(side[1]), false) }
	}
	return func() { s.partition(side, false) }
}

func (s *search) partition(side []string, cut bool) {
	rest := slices.DeleteFunc(slices.Clone(s.names), func(name string) bool { return slices.Contains(side, name) })
	s.partitionFrom(side, rest, cut)
}

func (s *search) partitionFrom(side, rest []string, cut bool) {
	s.eachLink(side, rest, func(l *memnet.Link) { l.Cut = cut })
	s.eachLink(rest, side, func(l *memnet.Link) { l.Cut = cut })
}

func (s *search) faultReset(slot *slot) func() {
	peers := s.peers(slot)
	s.note("  with %v", peers)
	for _, peer := range peers {
		s.net.sever(slot.name, peer)
	}
	return nil
}

// faultFirewall refuses a node's new connections. It usually resets the others too, so that the node looks dead.
func (s *search) faultFirewall(slot *slot) func() {
	peers, node := s.peers(slot), []string{slot.name}
	reset := s.dice.chance(0.7)
	s.note("  from %v; resets: %v", peers, reset)
	s.eachLink(peers, node, func(l *memnet.Link) { l.Reject = true })
	for _, peer := range peers {
		if reset {
			s.net.sever(slot.name, peer)
		}
	}
	return func() { s.eachLink(peers, node, func(l *memnet.Link) { l.Reject = false }) }
}

// administer makes an operator's request through a running node, in the background.
func (s *search) administer(what string, request func(context.Context, *process) error) {
	p := s.reach(s.dice)
	if p == nil {
		return
	}
	s.note("  %s, through %s", what, p.name)
	s.goroutines.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
		defer cancel()
		s.note("%s returned: %v", what, request(ctx, p))
	})
}

func (s *search) faultTransfer(slot *slot) func() {
	to := pick(s.dice, "", slot.name, s.anyName())
	s.administer("transfer to '"+to+"'", func(ctx context.Context, p *process) error {
		return p.node.Load().MoveLeader(ctx, to)
	})
	return nil
}

// faultMembership adds a spare node or removes a member. A removed node becomes spare when it exits.
func (s *search) faultMembership(gone *slot) func() {
	if len(s.members()) >= 3 && s.dice.chance(0.5) {
		gone.removing.Store(true)
		s.administer("remove "+gone.name, func(ctx context.Context, p *process) error {
			return p.node.Load().RemoveNode(ctx, gone.name)
		})
	} else if i := slices.IndexFunc(s.slots, func(s *slot) bool { return s.spare.Load() }); i >= 0 {
		s.note("  add %s", s.slots[i].name)
		s.slots[i].spare.Store(false)
		s.slots[i].release()
	}
	return nil
}

// faultRestore takes a backup, and restores it a little later.
func (s *search) faultRestore(*slot) func() {
	age := s.dice.between(time.Millisecond, 2*time.Second)
	s.administer("restore", func(ctx context.Context, p *process) error {
		var backup bytes.Buffer
		if err := p.node.Load().Backup(ctx, &backup, true); err != nil || !sleep(ctx, age) {
			return err
		}
		r := history.Record{Client: "operator", Op: history.OpRestore, Endpoint: p.name, Invoke: sinceEpoch()}
		_, err := p.node.Load().Restore(ctx, &backup, lease.RestoreRequest{})
		if !p.awake() {
			err = errCrashed
		}
		r.Return = sinceEpoch()
		setOutcome(&r, err)
		s.record(r)
		return err
	})
	return nil
}
