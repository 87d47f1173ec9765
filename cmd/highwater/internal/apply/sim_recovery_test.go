package apply

import (
	"cmp"
	"context"
	"crypto/tls"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// simLedger is what the application and its guard have seen, and what the recoveries have done.
type simLedger struct {
	highestToken, highestValue lease.Token
	// mark is the guard's, which is ahead of the clocks.
	mark lease.Token

	applicationReturnsAt time.Time // it sends nothing to a paused cluster before

	lostHasBooted bool
	confirmed     bool        // the operator has agreed to resume
	recovered     *simMachine // since the last disaster
}

// simDisaster strikes a cluster of three nodes or more, and returns the command that should follow.
type simDisaster struct {
	name   string
	strike func(s *sim, all []*simMachine) Request
}

var simDisasters = []simDisaster{
	{"a majority of the disks is empty", func(s *sim, all []*simMachine) Request {
		s.wipe(all[len(all)/2:]...)
		return Request{Recovery: s.recovery(Recovery{})}
	}},
	{"a majority of the machines is lost", func(s *sim, all []*simMachine) Request {
		return Request{Recovery: s.recovery(Recovery{Lost: s.lose(all[:len(all)/2+1]...)})}
	}},
	{"a majority moves to new machines", func(s *sim, all []*simMachine) Request {
		return Request{Nodes: s.move(all[:len(all)/2+1]...), Package: s.packagePath(s.release), Recovery: s.recovery(Recovery{})}
	}},
	{"a majority of the disks is corrupt", func(s *sim, all []*simMachine) Request {
		for _, m := range all[1:] {
			m.disk.corrupt, m.process = true, nil
		}
		return Request{Recovery: s.recovery(Recovery{})}
	}},
	{"the survivors lag differently", func(s *sim, all []*simMachine) Request {
		all[0].stop()
		all[0].enabled = false // or a reboot would restore the quorum
		s.pass(3 * time.Second)
		s.wipe(all[2:]...)
		if len(all) == 3 { // two are a majority
			return Request{Recovery: s.recovery(Recovery{Survivor: all[1].id})}
		}
		return Request{Recovery: s.recovery(Recovery{})}
	}},
	{"all disks are empty, with a backup", func(s *sim, all []*simMachine) Request {
		backup := s.saveBackup(all[0])
		s.wipe(all...)
		return Request{Recovery: s.recovery(Recovery{FromBackup: backup})}
	}},
	{"all machines are new, with a backup", func(s *sim, all []*simMachine) Request {
		backup := s.saveBackup(all[0])
		return Request{Nodes: s.move(all...), Package: s.packagePath(s.release), Recovery: s.recovery(Recovery{FromBackup: backup})}
	}},
	{"a backup replaces a survivor", func(s *sim, all []*simMachine) Request {
		backup := s.saveBackup(all[0])
		s.wipe(all[1:]...)
		return Request{Recovery: s.recovery(Recovery{FromBackup: backup, DiscardData: true})}
	}},
	{"all files have disappeared", func(s *sim, all []*simMachine) Request {
		for _, m := range all {
			m.disk = nil
		}
		return Request{Recovery: s.recovery(Recovery{})}
	}},
	{"the files have disappeared, except on a node that lags", func(s *sim, all []*simMachine) Request {
		all[0].stop()
		all[0].enabled = false
		s.pass(3 * time.Second)
		for _, m := range all[1:] {
			m.disk = nil
		}
		return Request{Recovery: s.recovery(Recovery{})}
	}},
	{"all disks are empty, without a backup", func(s *sim, all []*simMachine) Request {
		s.wipe(all...)
		return Request{Recovery: s.recovery(Recovery{WithoutBackup: true})}
	}},
	{"a machine is removed, without a backup", func(s *sim, all []*simMachine) Request {
		lost := s.lose(all[0])
		s.wipe(all[1:]...)
		return Request{
			Remove: lost, Nodes: s.newNodes(1), Package: s.packagePath(s.release), Recovery: s.recovery(Recovery{WithoutBackup: true, Lost: lost}),
		}
	}},
}

// recovery completes the flags, as an operator does who has looked at the application's data.
func (s *sim) recovery(flags Recovery) *Recovery {
	flags.Starts = []recovery.Start{{Name: simSequence, Value: s.highestValue + 100}}
	flags.Marks = func(context.Context, func() (*tls.Config, error)) ([]recovery.GuardMark, error) {
		return []recovery.GuardMark{{Target: "file:guard", Mark: max(s.mark, s.highestToken)}}, nil
	}
	flags.Show = func(*recovery.Plan) {}
	flags.Confirm = func(context.Context) bool {
		s.now(func() { s.confirmed = true })
		return true
	}
	return &flags
}

func (s *sim) lose(machines ...*simMachine) (ids []string) {
	for _, m := range machines {
		s.powerOff(m)
		m.gone, m.bootsAt, ids = true, time.Time{}, append(ids, m.id)
	}
	return ids
}

// move loses machines, and gives their nodes blank ones at other addresses.
func (s *sim) move(machines ...*simMachine) (nodes []setup.Node) {
	s.lose(machines...)
	s.abandoned = append(s.abandoned, machines...)
	for _, m := range machines {
		next := &simMachine{id: m.id, host: "10.1.0." + m.id[1:], latency: m.latency, files: setup.Files{}}
		s.machines[slices.Index(s.machines, m)], nodes = next, append(nodes, setup.Node{ID: m.id, Host: next.host, Port: 8400})
	}
	return nodes
}

// saveBackup lets the cluster issue more afterwards.
func (s *sim) saveBackup(m *simMachine) string {
	path := filepath.Join(s.root, "backup")
	testkit.Must(s.t, os.WriteFile(path, m.disk.backup(), 0o600))
	s.pass(2 * time.Second)
	return path
}

// rescued returns the backups that runs have saved in the directory.
func (s *sim) rescued() (backups []nodeapi.Backup) {
	for path, content := range s.readDirectory() {
		if b, _, err := parseSimBackup([]byte(content)); err == nil && strings.Contains(path, rescuedDir) {
			backups = append(backups, b)
		}
	}
	return backups
}

// suffer lets a disaster strike a cluster that works.
func (s *sim) suffer(disaster simDisaster) Request {
	s.note("DISASTER: %s", disaster.name)
	var all []*simMachine
	for _, id := range s.nodeIDs() {
		all = append(all, s.machine(id))
	}
	s.mark, s.confirmed, s.recovered = autoFloor()+1e9, false, nil
	request := disaster.strike(s, all)
	s.now(func() {})
	request.Recovery.Starts[0].Value = s.highestValue + 100
	request.RaiseFeatureLevel = true
	return request
}

func (s *sim) surviveWithFaults(disaster simDisaster) {
	first := Request{Package: s.packagePath(s.release), RaiseFeatureLevel: true}
	if missing := 3 - len(s.nodeIDs()); missing > 0 {
		first.Nodes = s.newNodes(missing)
	}
	s.finish(first)
	if len(s.nodeIDs()) < 3 {
		return
	}
	s.tellsOldNodes = s.chance(50)
	request := s.suffer(disaster)
	for range 1 + s.random.IntN(3) {
		s.applyWithFaults(s.newRun(request))
		if s.chance(50) {
			s.endFaults()
		}
		if s.chance(30) && request.Recovery.Survivor == "" { // otherwise that would restore the quorum
			s.newRun(Request{Start: s.nodeIDs()}).apply()
		}
	}
	s.finishRecovery(request)
}

// finishRecovery is recovery rule 7: without further faults, repeating the command finishes. Then the lost machines
// return, and the command sets their data aside.
func (s *sim) finishRecovery(request Request) {
	s.endFaults()
	s.repeat(request)
	if !s.grants() {
		s.violate("recovery rule 7: the cluster does not grant")
	}
	if lost := request.Recovery.Lost; len(lost) > 0 && request.Remove == nil {
		flags := *request.Recovery
		flags.Lost, request.Recovery = lost[1:], &flags
		s.boot(s.machine(lost[0]))
		s.finishRecovery(request)
		return
	}
	s.finish(Request{})
}

func (s *sim) repeat(request Request) {
	var last outcome
	for range 4 {
		last = s.newRun(request).apply()
		undone := slices.DeleteFunc(strings.Split(last.text, "\n"), func(line string) bool {
			return line == "" || strings.Contains(line, "is lost: give it a new machine")
		})
		if len(undone) == 0 || s.violation != "" {
			return
		}
		for _, m := range s.machines {
			if strings.Contains(last.text, "stop the other's nodes by hand") && m.disk != nil && m.disk.cluster != s.simCluster {
				m.stop()
			}
		}
		s.raiseRefusedStart(request, last)
		if strings.Contains(last.text, "no node has data that can be read") && s.lostTheSource() {
			request.Recovery.WithoutBackup, request.Recovery.DiscardData = true, true
		}
	}
	s.violate("recovery rule 7: a dead end: %s", last.text)
}

// raiseRefusedStart follows the refusal, but only after a new cluster was lost, so that repeating one recovery must work.
func (s *sim) raiseRefusedStart(request Request, last outcome) {
	isLost := s.replaces != nil && !s.hasQuorum(func(m *simMember) bool { return m.disk != nil && m.disk.cluster == s.simCluster && !m.gone })
	if strings.Contains(last.text, usedStart) && isLost {
		request.Recovery.Starts[0].Value++
	}
}

// lostTheSource reports whether faults have ended every process whose memory alone had the data, before a backup.
func (s *sim) lostTheSource() bool {
	return s.rescued() == nil && !slices.ContainsFunc(s.machines, func(m *simMachine) bool { return m.disk != nil && !m.gone || m.setAside != nil })
}

// checkGrant is recovery rules 1 to 3, and 9: nothing is issued twice, so no two clusters grant, and a new cluster grants
// nothing before its recovery is finished and confirmed.
func (s *sim) checkGrant(c *simCluster) {
	switch {
	case c != s.simCluster && s.lostHasBooted:
		return
	case c != s.simCluster:
		s.violate("recovery rule 2: %s grants, although it has been replaced", c.id)
	case c.replaces != nil && !c.hasGranted && (!c.finished || !s.confirmed || c.lastToken <= s.mark):
		s.violate("recovery rule 3: %s grants before its recovery is finished", c.id)
	case c.lastToken <= s.highestToken || !c.frozen && c.lastValue <= s.highestValue:
		s.violate("recovery rule 1: %s has issued a token or a value twice", c.id)
	}
	s.highestToken, s.highestValue = c.lastToken, max(s.highestValue, c.lastValue)
}

// checkRecovery is recovery rules 4 and 5: the survivor has the newest reachable log, and there is only one. data is nil
// for a restore.
func (r *simRun) checkRecovery(m *simMachine, data *simData) {
	if r.recovered != nil && r.recovered != m && !r.recovered.gone {
		r.violate("recovery rule 5: both %s and %s were recovered", r.recovered.id, m.id)
	}
	if r.recovered == m && r.term > 0 && (r.finished || !r.wasJustSynced()) {
		r.violate("recovery rule 5: %s was recovered again after it had run", m.id)
	}
	for _, other := range r.machines {
		if other.process != nil && slices.Contains(r.nodeIDs(), other.id) && !r.wasJustSynced() {
			r.violate("recovery rule 2: %s runs while %s is recovered", other.id, m.id)
		}
		if theirs := other.disk; data != nil && theirs != nil && !other.gone && !theirs.corrupt && r.request.Recovery.Survivor == "" &&
			theirs.cluster == data.cluster && cmp.Or(cmp.Compare(theirs.term, data.term), cmp.Compare(theirs.index, data.index)) > 0 {
			r.violate("recovery rule 4: %s has a newer log than %s", other.id, m.id)
		}
	}
	if data != nil && r.request.Recovery.Survivor == "" && r.recovered != m {
		r.checkNothingNewerWasRescued(data.cluster.id, data.index)
	}
	r.recovered = m
}

func (r *simRun) checkRestore(b nodeapi.Backup) {
	if r.request.Recovery.FromBackup == "" {
		r.checkNothingNewerWasRescued(b.ClusterID, b.Index)
	}
}

func (r *simRun) checkNothingNewerWasRescued(clusterID string, index uint64) {
	if slices.ContainsFunc(r.rescued(), func(b nodeapi.Backup) bool { return b.ClusterID == clusterID && b.Index > index }) {
		r.violate("recovery rule 4: a node's memory had entries after %d", index)
	}
}

// checkSetAside is the rest of recovery rule 4.
func (r *simRun) checkSetAside(m *simMachine) {
	if r.kube == nil && (m.active || m.enabled) || m.process != nil {
		r.violate("recovery rule 4: the data of %s is moved while it may run", m.id)
	}
	if m.disk.cluster == r.simCluster && r.recovered != nil && r.term > 0 && (r.finished || !r.wasJustSynced()) {
		r.violate("recovery rule 4: %s loses the new cluster's data", m.id)
	}
}
