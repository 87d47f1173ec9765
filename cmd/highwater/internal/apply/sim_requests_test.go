package apply

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
)

// newNodes returns nodes for machines that have never been used.
func (s *sim) newNodes(count int) (nodes []setup.Node) {
	for range count {
		m := s.machine(fmt.Sprint("n", len(s.machines)+1))
		nodes = append(nodes, setup.Node{ID: m.id, Host: m.host, Port: 8400})
	}
	return nodes
}

// templates are the files of a new directory, by its number of nodes. Every simulation begins at the same time.
var templates = map[int]map[string]string{}

// initialize writes the directory, as highwater init and highwater key new do.
func (s *sim) initialize(size int) {
	s.digests = map[string]string{}
	nodes := s.newNodes(size)
	if template := templates[size]; template != nil {
		for name, content := range template {
			testkit.Must(s.t, os.MkdirAll(filepath.Dir(s.dir+name), 0o700))
			testkit.Must(s.t, os.WriteFile(s.dir+name, []byte(strings.ReplaceAll(content, "$DIR", s.dir)), 0o600))
		}
		return
	}
	_, err := setup.Write(s.dir, nodes, nil)
	testkit.Must(s.t, err)
	for _, name := range append(s.nodeIDs(), ".") {
		s.edit(name+"/"+authFile, `"app0"`, keyLine("app0")+keyLine("app1")+keyLine("app2"))
	}
	templates[size] = map[string]string{}
	for path, content := range s.readDirectory() {
		templates[size][strings.TrimPrefix(path, s.dir)] = strings.ReplaceAll(content, s.dir, "$DIR")
	}
}

// startByHand brings up a cluster that highwater apply has yet to adopt.
func (s *sim) startByHand(size int) {
	s.initialize(size)
	s.startDirectory()
}

// startDirectory gives each node's files to its machine, and starts it.
func (s *sim) startDirectory() {
	for id, files := range s.readNodes() {
		m := s.machine(id)
		m.files, m.installed, m.enabled, m.active = files, s.release, true, true
	}
	s.pass(8 * time.Second)
	s.settled = true
}

// liveRandomly makes a few requests, with faults. The operator finishes some at once, and abandons others. The seeds
// take turns at the mistakes, and every fourth ends in one of the disasters.
func (s *sim) liveRandomly(seed uint64) {
	if size := oneOf(s, 1, 2, 3, 3, 3, 3, 4, 5); s.chance(85) {
		s.startByHand(size)
	} else {
		s.initialize(size)
		first := Request{NewCluster: true, Package: s.packagePath(s.release)}
		if s.chance(30) {
			s.harm()
		}
		s.applyWithFaults(s.newRun(first))
		s.finish(first)
	}
	for left := 1 + s.random.IntN(3); left > 0 && s.violation == ""; left-- {
		r := s.nextRequest()
		s.applyWithFaults(r)
		if left == 1 || s.harmed || s.chance(30) {
			s.finish(r.request)
		} else if s.chance(50) {
			s.endFaults()
		}
	}
	if s.violation == "" {
		s.makeMistake(simMistakes[seed%uint64(len(simMistakes))])
	}
	if s.violation == "" && seed%4 == 0 {
		s.surviveWithFaults(simDisasters[seed/4%uint64(len(simDisasters))])
	}
}

func (s *sim) applyWithFaults(r *simRun) {
	steps := oneOf(s, 15, 30, 60) * len(s.machines)
	for range oneOf(s, 0, 1, 1, 2, 2, 3, 4) {
		r.faultsAt = append(r.faultsAt, max(0, s.random.IntN(steps)-steps/5))
	}
	slices.Sort(r.faultsAt)
	if s.chance(s.forgetfulness()) {
		s.note("FAULT: the operator forgets --sudo")
		for _, m := range s.machines {
			r.sshDown[m] = true
		}
	}
	s.settled = false
	r.apply()
	s.others.Wait()
}

func (s *sim) forgetfulness() (percent int) {
	if s.rotation != "" {
		return 20
	}
	return 3
}

// nextRequest edits the directory, or a machine, and returns the run that should follow.
func (s *sim) nextRequest() *simRun {
	var request Request
	ids, onlyRevokes := s.nodeIDs(), false
	one := s.machine(oneOf(s, ids...))
	switch kind := s.random.IntN(17); {
	case s.rotation != "" && s.chance(70), kind == 0, kind == 1:
		s.rotation = map[string]string{"": setup.Trust, setup.Trust: setup.Sign, setup.Sign: setup.Finish, setup.Finish: setup.Trust}[s.rotation]
		request.RotateCA = s.rotation
	case kind <= 3:
		s.set(oneOf(s, ids, ids, []string{one.id}), "HIGHWATER_MAX_WAIT", fmt.Sprint(s.runs+1, "s"))
	case kind <= 5:
		s.harm()
	case kind == 6:
		s.revoke()
		onlyRevokes = s.settled
	case kind == 7:
		s.note("the operator replaces the join key and its own")
		s.edit(authFile, `"join"`, "")
		s.edit(authFile, `"operator"`, "")
	case kind <= 9:
		s.offer(oneOf(s, simReleases...))
		request.Package, request.RaiseFeatureLevel = s.packagePath(s.release), s.chance(50)
	case kind == 10:
		request.Restart, request.Renew = s.chance(70), s.chance(50)
	case kind == 11 && len(s.machines) <= 5:
		request.Nodes, request.Package = s.newNodes(1+s.random.IntN(2)), s.packagePath(s.release)
	case kind == 12 && len(ids) > 1:
		request.Remove = []string{one.id}
	case kind == 13 && s.settled && len(ids) >= 3:
		s.note("%s is replaced by a blank machine", one.id)
		*one = simMachine{id: one.id, host: one.host, latency: one.latency, files: setup.Files{}}
		s.pass(oneOf(s, time.Second, 5*time.Second))
		if s.chance(70) {
			request.Replace, request.Package = []string{one.id}, s.packagePath(s.release)
		}
	case kind == 14:
		request.Replace = []string{one.id} // by mistake
	case kind == 15 && s.settled:
		s.note("someone disables %s", one.id)
		one.enabled, one.disabledByHand, request.Start = false, true, []string{one.id}
	default:
		s.note("someone stops %s", one.id)
		one.stop()
		request.Restart = s.chance(50)
	}
	if !onlyRevokes && s.chance(25) {
		s.revoke()
	}
	if s.chance(25) {
		s.lie(oneOf(s, one, s.machines[len(s.machines)-1]))
	}
	if s.chance(5) {
		request.MaxRestarts = new(1)
	}
	r := s.newRun(request)
	r.onlyRevokes = onlyRevokes
	return r
}

// offer makes a release the one that the operator installs, unless the cluster's feature level rules that out.
func (s *sim) offer(release *simRelease) {
	if release.level >= s.level {
		s.release = release
	}
}

func (s *sim) revoke() {
	name := fmt.Sprint("app", len(s.revoked))
	s.note("the operator revokes %s", name)
	s.revoked = append(s.revoked, name)
	s.edit(authFile, `"`+name+`"`, "")
}

func (s *sim) harm() {
	ids := s.nodeIDs()
	ids, s.harmed = oneOf(s, ids, []string{oneOf(s, ids...)}), true
	if harm := oneOf(s, failsCheck, exitsWith1, exitsWith2, closesAPI, closesPeers, losesData); harm != losesData {
		s.set(ids, harmfulSetting, harm)
	} else if s.settled {
		s.set(ids, "HIGHWATER_DATA_DIR", "/"+losesData)
	}
}
