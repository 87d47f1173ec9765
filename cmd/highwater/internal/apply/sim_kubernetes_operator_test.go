package apply

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/kubernetes"
	"github.com/highwater/highwater/internal/testkit"
)

// podDisasters are those of machines that need no other address, and those that only pods can suffer.
var podDisasters = append(slices.DeleteFunc(slices.Clone(simDisasters), func(d simDisaster) bool {
	return strings.Contains(d.name, "machine") || strings.Contains(d.name, "lag")
}),
	simDisaster{"the files have disappeared, except in a pod that lags", func(s *sim, all []*simMachine) Request {
		all[0].cutOff = true
		s.pass(3 * time.Second)
		for _, m := range all[1:] {
			m.disk = nil
		}
		return Request{Recovery: s.recovery(Recovery{})}
	}},
	simDisaster{"a majority of the claims is deleted", func(s *sim, all []*simMachine) Request {
		s.deleteClaims(true, all[:len(all)/2+1]...)
		return Request{Recovery: s.recovery(Recovery{})}
	}},
	simDisaster{"all claims are deleted, with a backup in another", func(s *sim, all []*simMachine) Request {
		s.kube.claims["backups"].backup = all[0].disk.backup()
		s.pass(2 * time.Second)
		s.deleteClaims(true, all...)
		return Request{Recovery: s.recovery(Recovery{FromBackup: "backups/daily"})}
	}},
)

func (s *sim) deleteClaims(withPods bool, machines ...*simMachine) {
	for _, m := range machines {
		s.kube.claims[kubectl.ClaimOf(m.id)].deleted = true
		if withPods {
			s.kube.deletePod(m.id)
		}
	}
	s.pass(10 * time.Second)
}

func TestSimulationOnKubernetes(t *testing.T) {
	failures, events := 0, []string(nil)
	for seed := *firstSeed; seed < *firstSeed+*seedCount && failures < 20; seed++ {
		s := simulate(t, seed, func(s *sim) { s.liveOnKubernetes(seed) })
		if *seedCount == 1 {
			t.Logf("the events:\n%s", strings.Join(s.events, "\n"))
		} else if *seedCount == defaultSeeds {
			events = append(events, s.events...)
		}
		if s.violation != "" {
			failures++
			t.Errorf("seed %d: %s\nreplay it with -apply-seed %[1]d -apply-seeds 1", seed, s.violation)
		}
	}
	for _, event := range []string{": recovers", ": restores", ": creates a cluster", ": sets aside", "a sync starts", "someone else has changed"} {
		if *firstSeed == 1 && *seedCount == defaultSeeds && !strings.Contains(strings.Join(events, "\n"), event) {
			t.Errorf("no default seed has the event %q", event)
		}
	}
}

func (s *sim) liveOnKubernetes(seed uint64) {
	s.install(oneOf(s, 3, 3, 3, 4, 5))
	s.kube.ReadsReplaced = s.chance(80)
	for i := range uint64(1 + s.random.IntN(2)) {
		if s.violation == "" {
			s.recoverPodsWithFaults(podDisasters[(seed+i*seed/7)%uint64(len(podDisasters))])
		}
	}
}

// podRun is one run of highwater recover-kubernetes.
type podRun struct {
	*simNamespace
	flags    kubernetes.Request
	declines bool // the plan
}

func (s *sim) newPodRun(request Request) *podRun {
	r := &podRun{simNamespace: &simNamespace{simRun: s.newRun(request)}}
	r.flags = kubernetes.Request{
		Name: "hw", Namespace: "locks", Recovery: &request.Recovery.Request, Wait: 40 * time.Second, RescueDir: filepath.Join(s.dir, rescuedDir),
	}
	r.namespace = r.simNamespace
	return r
}

// ofMachines matches the words and files of highwater apply, which mean nothing on Kubernetes. The random
// name of a worker pod can contain the letters "ssh", so only the whole word counts.
var ofMachines = regexp.MustCompile(`service|--remove|--recover\b|--lost|--package|recovery\.json|\bssh\b|by hand[^,]|the directory`)

func (r *podRun) recover() (o outcome) {
	defer r.kill()
	var said []string
	r.now(func() { r.note("run %d: recover-kubernetes %s", r.number, flagsOf(r.request)) })
	run, err := kubernetes.PrepareWith(r.ctx, r.flags, r.simNamespace, r.simNamespace, func() {}, func(text string) { said = append(said, text) })
	if o.refused = err != nil; err == nil {
		o.plan, o.warnings = run.Lines, strings.Join(run.Warnings, "\n")
		_ = r.step(r.ctx, 2*time.Second, r.confirming)
		if r.declines {
			r.kill()
		}
		if err = r.ctx.Err(); err == nil {
			_, err = run.Execute(r.ctx)
		}
		run.Close()
	}
	if err != nil {
		o.text = strings.Join(append(said, err.Error()), "\n")
	}
	r.now(func() {
		if run != nil {
			r.noteOutput(run, said)
		}
		r.note("run %d ends: %v", r.number, err)
		for _, step := range o.plan {
			said = append(said, step.Text)
		}
		if word := ofMachines.FindString(strings.Join(append(said, o.text, o.warnings), "\n")); word != "" {
			r.violate("a message speaks of %q", word)
		}
		if (o.refused || r.declines) && r.changes > 0 {
			r.violate("rule 5: a refused run has changed something")
		}
		if err == nil && time.Since(r.lastFault) > 3*justBefore {
			r.checkPodsRecovered()
		}
	})
	return o
}

// checkPodsRecovered is what exit code 0 means.
func (r *simRun) checkPodsRecovered() {
	for _, m := range r.machines[:r.kube.Replicas] {
		if member := r.member(m.id); member == nil || !member.isUp() || !member.voter || m.process.paused {
			r.violate("rule 7: %s does not vote, or is paused", m.id)
		} else if len(r.kube.replaced) > 0 && !slices.Equal(r.kube.pods[m.id].replaces, r.kube.replaced) {
			r.violate("rule 7: %s replaces %v, want %v", m.id, r.kube.pods[m.id].replaces, r.kube.replaced)
		}
	}
	lost := r.replaces
	for !lost.hasGranted {
		lost = lost.replaces
	}
	if !slices.Contains(r.kube.replaced, lost.id) && !r.request.Recovery.WithoutBackup || slices.Contains(r.kube.replaced, r.id) {
		r.violate("rule 7: the pods replace %v, want %s and not %s", r.kube.replaced, lost.id, r.id)
	}
	if !r.grants() {
		r.violate("rule 7: the cluster does not grant")
	}
}

func (r *simRun) causePodFault(m *simMachine) {
	fault := func(text string) { r.note("FAULT: %s: %s", m.id, text) }
	r.lastFault = time.Now()
	kind := r.random.IntN(12)
	// if only some pods lose their memory, the others keep a leader, and the remedy is to replace volumes.
	if (kind == 0 || kind == 9) && m.disk == nil && r.leader != nil && r.machines[0].disk != nil && r.recovered == nil {
		return
	}
	switch kind {
	case 0:
		r.powerOff(m)
		m.bootsAt = time.Now().Add(time.Duration(1+r.random.IntN(90)) * time.Second)
	case 1:
		fault("kubectl exec fails")
		r.apiDown[m] = true
	case 2, 3:
		fault("a response of the API server is lost")
		r.namespace.losesResponse = true
	case 4, 5:
		r.namespace.crashed = r.chance(50)
		fault(map[bool]string{true: "the operator is killed", false: "the operator presses Ctrl-C"}[r.namespace.crashed])
		r.kill()
	case 6, 7, 8:
		r.sync()
	case 9:
		fault("its pod is evicted")
		r.kube.deletePod(m.id)
	case 10:
		fault("its disk is full")
		m.diskFull = true
	case 11:
		fault("a second operator begins")
		second := r.newPodRun(r.request)
		r.others.Go(func() {
			time.Sleep(time.Duration(second.number) * time.Millisecond) // two can begin at one step
			second.recover()
		})
	}
}

// recoverPodsWithFaults ends with recovery rule 7: without further faults, repeating the command finishes. Repeating it
// once more changes no data.
func (s *sim) recoverPodsWithFaults(disaster simDisaster) {
	s.forgetRescued()
	request := s.suffer(disaster)
	for range 1 + s.random.IntN(3) {
		r := s.newPodRun(request)
		for range oneOf(s, 1, 1, 2, 3, 4) {
			r.faultsAt = append(r.faultsAt, s.random.IntN(oneOf(s, 20, 40, 50)*len(s.machines)))
		}
		slices.Sort(r.faultsAt)
		r.recover()
		s.others.Wait()
		if s.chance(30) {
			s.now(s.sync)
		}
		if s.chance(50) {
			s.endFaults()
		}
	}
	s.finishPods(request)
	before := s.simCluster
	if o := s.newPodRun(request).recover(); o.text != "" || s.simCluster != before {
		s.violate("the same command, after the recovery: %s", o.text)
	}
}

func (s *sim) finishPods(request Request) {
	s.endFaults()
	var last outcome
	for range 4 {
		if last = s.newPodRun(request).recover(); last.text == "" || s.violation != "" {
			return
		}
		for _, name := range slices.Collect(maps.Keys(s.kube.pods)) {
			if strings.Contains(last.text, "delete the pods that one has left") && s.kube.pods[name].worker {
				s.kube.deletePod(name)
			}
		}
		s.raiseRefusedStart(request, last)
		if strings.Contains(last.text, "no node has data that can be read") && s.lostTheSource() {
			request.Recovery.WithoutBackup, request.Recovery.DiscardData = true, true
		}
		s.pass(3 * time.Second)
	}
	s.violate("recovery rule 7: a dead end: %s", last.text)
}

// forgetRescued removes the backups of an earlier disaster.
func (s *sim) forgetRescued() { testkit.Must(s.t, os.RemoveAll(filepath.Join(s.dir, rescuedDir))) }
