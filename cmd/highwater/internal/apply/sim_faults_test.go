package apply

import (
	"slices"
	"time"
)

// simFaults are those of one machine.
type simFaults struct {
	off           bool
	bootsAt       time.Time // zero if it stays off
	cutOff        bool      // from the other nodes
	diskFull      bool
	hidesData     bool // its unit keeps the data where no inspection looks
	diesInCopy    bool
	installFails  bool
	slowness      time.Duration // of each copy and installation
	dpkgBusyUntil time.Time
	// pinned is the release that a wrapper script starts, whichever is installed. wasPinned says so of the process.
	pinned    *simRelease
	wasPinned bool

	failedMount string // it hides the data directory

	failsCheck    bool // although the node would start
	cannotCheck   bool
	givesNoBackup bool
	clockError    time.Duration
	pausedByHand  bool
	simLies
}

// simLies make each step succeed, although the node is not as the directory says.
type simLies struct {
	keepsOldKeys     bool // it does not reload the auth file
	neverCatchesUp   bool // so it gets no vote
	overridesSetting bool // a wrapper script does
	lacksALink       bool // to one other member
	hidesProcess     bool // its node runs outside the service
}

func (s *sim) lie(m *simMachine) {
	*oneOf(s, &m.keepsOldKeys, &m.keepsOldKeys, &m.neverCatchesUp, &m.overridesSetting, &m.lacksALink) = true
	s.note("FAULT: %s lies: %+v", m.id, m.simLies)
}

func (s *sim) powerOff(m *simMachine) {
	s.note("FAULT: %s loses power", m.id)
	m.stop()
	for _, c := range s.connectionsTo(m) {
		c.sever(true)
	}
	m.off, m.lock, m.diesInCopy = true, nil, false
}

func (s *sim) connectionsTo(m *simMachine) (all []*simConnection) {
	for _, r := range s.running {
		for _, c := range r.connections {
			if c.m == m {
				all = append(all, c)
			}
		}
	}
	return all
}

func (s *sim) boot(m *simMachine) {
	s.note("%s boots", m.id)
	s.lostHasBooted = s.lostHasBooted || m.gone
	m.gone = false
	m.off, m.bootsAt, m.active, m.wasPinned = false, time.Time{}, m.enabled, m.pinned != nil
}

// endFaults repairs everything that highwater apply cannot, and waits for stale locks to end.
func (s *sim) endFaults() {
	s.others.Wait()
	s.note("the faults end")
	for _, m := range s.machines {
		m.simFaults = simFaults{off: m.off, wasPinned: m.wasPinned, pausedByHand: m.pausedByHand}
		if m.off && !m.gone {
			s.boot(m)
		}
		if m.pausedByHand && m.process != nil {
			m.process.paused = false
		}
		m.pausedByHand = false
	}
	s.pass(8 * time.Second)
	for slices.ContainsFunc(s.machines, func(m *simMachine) bool { return m.lock.holdsLock() }) {
		s.pass(5 * time.Second)
	}
}

// strike counts a step of the run, and causes the faults that are due.
func (r *simRun) strike() {
	for len(r.faultsAt) > 0 && r.faultsAt[0] <= r.steps {
		r.faultsAt = r.faultsAt[1:]
		m := oneOf(r.sim, r.machines...)
		if r.kube != nil {
			r.causePodFault(m)
		} else {
			r.causeFault(m)
		}
	}
	r.steps++
}

func (r *simRun) causeFault(m *simMachine) {
	fault := func(text string) { r.note("FAULT: %s: %s", m.id, text) }
	if m.gone {
		return
	}
	r.lastFault = time.Now()
	switch r.random.IntN(19) {
	case 0, 1, 2:
		r.powerOff(m)
	case 3:
		r.powerOff(m)
		m.bootsAt = time.Now().Add(time.Duration(1+r.random.IntN(90)) * time.Second)
	case 4:
		fault("loses its link to the other nodes")
		m.cutOff = true
	case 5:
		fault("the operator cannot reach its API")
		r.apiDown[m] = true
	case 6:
		r.sshDown[m], r.apiDown[m] = true, r.chance(50)
		fault("the operator loses its link")
		r.sever(r.chance(50), m)
	case 7:
		fault("the operator's VPN reconnects")
		r.sever(r.chance(50), r.machines...)
	case 8:
		fault("the operator is killed")
		r.kill()
	case 9:
		fault("its disk is full")
		m.diskFull = true
	case 10:
		fault("every machine is slow")
		for _, m := range r.machines {
			m.slowness = 20 * time.Second
		}
	case 11:
		fault("dpkg fails")
		m.installFails = true
	case 12:
		fault("another program has dpkg's lock")
		m.dpkgBusyUntil = time.Now().Add(time.Duration(r.random.IntN(400)) * time.Second)
	case 13:
		fault("the leader moves")
		r.moveLeader(r.simCluster)
	case 14:
		fault("it will lose power during a copy")
		m.diesInCopy = true
	case 15:
		if m.installed != nil && m.installed.level == r.release.level {
			fault("a wrapper keeps its binary")
			m.pinned = m.installed
		}
	case 16:
		fault("a second operator begins")
		r.startSecondOperator()
	case 17:
		if m.process != nil && r.request.Recovery == nil && r.leader != nil {
			fault("someone pauses it")
			r.pause(m)
		}
	case 18:
		fault("its check fails")
		m.failsCheck = true
	}
}

func (r *simRun) sever(silently bool, machines ...*simMachine) {
	for _, c := range r.connections {
		if slices.Contains(machines, c.m) {
			c.sever(silently)
		}
	}
}

// startSecondOperator restarts the nodes, from the same directory. It may be unable to log in to some machines.
func (s *sim) startSecondOperator() {
	r := s.newRun(Request{Restart: true})
	for _, m := range s.machines {
		r.sshDown[m] = s.chance(25)
	}
	s.shared = true
	s.others.Go(func() {
		time.Sleep(time.Duration(r.number) * time.Millisecond) // two can begin at one step
		r.apply()
	})
}

func (s *sim) pause(m *simMachine) {
	m.pausedByHand, m.process.paused, s.pausedAt = true, true, time.Now()
}
