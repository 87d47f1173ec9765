package apply

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/kubernetes"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/internal/testkit"
)

// The model's times for Kubernetes.
const (
	podStartTime = 2 * time.Second
	podStopTime  = time.Second
	statusLag    = 2 * time.Second // until the kubelet reports that a container has exited
	crashPeriod  = 9 * time.Second // a container that keeps exiting is reported as running this often
)

// simSet is a StatefulSet, its controller, and the rest of its namespace. A simMachine stands for a node's claim, its
// container, and the machine that runs that.
type simSet struct {
	kubectl.StatefulSet
	version  int
	podNames []string // that the release has
	pods     map[string]*simPod
	claims   map[string]*simClaim
	replaced []string // the ConfigMap

	lostMachine string // whose Node is deleted
	quota       int    // of pods
	forbidsExec bool
	syncedAt    time.Time
}

type simPod struct {
	claim, machine   string // machine is "" until it is scheduled
	worker           bool
	startsAt, goneAt time.Time // goneAt is zero until it is deleted
	ranAt            time.Time
	replaces         []string // with which its container has started
}

type simClaim struct {
	node          *simMachine // nil for the claim with backups
	bound         bool
	deleted, lost bool
	localTo       string // the only machine that can mount it, or ""
	backup        []byte
	usedUntil     time.Time // by a process that has locked the data directory
}

// install starts a release, and waits until its cluster grants.
func (s *sim) install(size int) {
	s.kube = &simSet{UID: "first", Replicas: size, ReadsReplaced: true, Annotations: map[string]string{}, quota: size + 1}
	s.kube.pods, s.kube.claims = map[string]*simPod{}, map[string]*simClaim{"backups": {bound: true}}
	keys, members := sha256Of(nil), ""
	s.digests = map[string]string{keys: "digest"}
	for i := range size {
		id := fmt.Sprint("hw-", i)
		s.kube.podNames, members = append(s.kube.podNames, id), members+id+"="+id+":8401,"
		s.machines = append(s.machines, &simMachine{id: id, host: id, installed: s.release})
	}
	for _, m := range s.machines {
		m.files = setup.Files{authFile: []byte(keys), settingsFile: []byte("HIGHWATER_INITIAL_CLUSTER=" + members + "\n")}
	}
	testkit.Must(s.t, os.Mkdir(s.dir, 0o700))
	s.pass(10 * time.Second)
	for _, m := range s.machines {
		m.files = withFormed(m.files)
	}
}

// reconcile is the controllers and the kubelets.
func (s *sim) reconcile() {
	set, now := s.kube, time.Now()
	for _, name := range slices.Sorted(maps.Keys(set.pods)) {
		pod := set.pods[name]
		if m := s.machineAt(name); !pod.goneAt.IsZero() && now.After(pod.goneAt) && (m == nil || !m.off) {
			delete(set.pods, name)
			if m != nil {
				m.stop()
			}
		}
	}
	for i, m := range s.machines {
		name := kubectl.ClaimOf(m.id)
		if claim := set.claims[name]; claim != nil && claim.deleted && set.userOf(name) == nil {
			s.note("the volume of %s is deleted", m.id)
			delete(set.claims, name)
			m.disk, m.setAside = nil, nil
		}
		switch pod := set.pods[m.id]; {
		case pod == nil && i < set.Replicas && (set.claims[name] == nil || !set.claims[name].deleted) && len(set.pods) < set.quota:
			set.claims[name] = cmp.Or(set.claims[name], &simClaim{node: m})
			set.addPod(m.id, &simPod{claim: name})
			set.schedule(set.pods[m.id], "machine-of-"+m.id)
		case pod != nil && i >= set.Replicas:
			set.deletePod(m.id)
			fallthrough
		case pod != nil:
			set.schedule(pod, "machine-of-"+m.id)
			s.runContainer(m, pod)
		}
	}
}

// schedule follows a local volume, and keeps the nodes' pods on different machines.
func (set *simSet) schedule(pod *simPod, preferred string) {
	machine := cmp.Or(set.claims[pod.claim].localTo, preferred)
	for _, other := range set.pods {
		if !pod.worker && !other.worker && other.machine == machine {
			return
		}
	}
	if pod.machine == "" && machine != set.lostMachine {
		pod.machine = machine
	}
}

// runContainer restarts a node unless its settings name the cluster of its data, or that is locked.
func (s *sim) runContainer(m *simMachine, pod *simPod) {
	set, claim := s.kube, s.kube.claims[pod.claim]
	if m.process != nil {
		pod.ranAt = time.Now()
		return
	}
	pod.replaces = set.OwnReplaced
	if set.ReadsReplaced {
		pod.replaces = set.replaced
	}
	refuses := m.disk != nil && (m.disk.corrupt || slices.Contains(pod.replaces, m.disk.cluster.id)) || time.Now().Before(claim.usedUntil)
	mounted := set.isMounted(pod) && !m.off && pod.goneAt.IsZero()
	m.active = mounted && !refuses
	if mounted && (pod.ranAt.IsZero() || time.Since(pod.ranAt) > crashPeriod) {
		pod.ranAt = time.Now()
	}
}

func (set *simSet) addPod(name string, pod *simPod) {
	pod.startsAt, set.claims[pod.claim].bound, set.pods[name] = time.Now().Add(podStartTime), true, pod
}

func (set *simSet) deletePod(name string) {
	if pod := set.pods[name]; pod != nil && pod.goneAt.IsZero() {
		pod.goneAt = time.Now().Add(podStopTime)
	}
}

// userOf returns the oldest pod with a claim, to whose machine the volume is attached.
func (set *simSet) userOf(claim string) (first *simPod) {
	for _, name := range slices.Sorted(maps.Keys(set.pods)) { // two can have the same age
		if pod := set.pods[name]; pod.claim == claim && (first == nil || pod.startsAt.Before(first.startsAt)) {
			first = pod
		}
	}
	return first
}

func (set *simSet) isMounted(pod *simPod) bool {
	return pod.machine != "" && time.Now().After(pod.startsAt) && !set.claims[pod.claim].lost &&
		cmp.Or(set.userOf(pod.claim).machine, pod.machine) == pod.machine
}

// sync is a tool that restores the release's number of replicas.
func (s *sim) sync() {
	if set := s.kube; set.Replicas != len(set.podNames) {
		s.note("FAULT: a sync starts the pods")
		set.Replicas, set.Generation, set.version, set.syncedAt = len(set.podNames), set.Generation+1, set.version+1, time.Now()
	}
}

// wasJustSynced reports whether a sync may have started pods that a run has not seen yet.
func (s *sim) wasJustSynced() bool {
	return s.kube != nil && time.Since(s.kube.syncedAt) < 30*time.Second
}

// simNamespace is a run's kubectl. It is also its nodeapi.API, which it reaches through kubectl exec.
type simNamespace struct {
	*simRun
	// losesResponse means that the next request has its effect, and fails.
	losesResponse bool
	// crashed means that the process has had no time to clean up, as it has after Ctrl-C.
	crashed bool
}

var errSimAPIServer = errors.New("kubectl: connection reset by peer")

func (n *simNamespace) send(ctx context.Context, do func(*simSet) error) (failure error) {
	err := n.step(ctx, 100*time.Millisecond, func() {
		if n.crashed {
			failure = context.Canceled
		} else if failure = do(n.kube); n.losesResponse {
			n.losesResponse, failure = false, errSimAPIServer
		}
	})
	return cmp.Or(err, failure)
}

func (set *simSet) read() kubectl.StatefulSet {
	found := set.StatefulSet
	found.ResourceVersion, found.Annotations = fmt.Sprint(set.version), maps.Clone(set.Annotations)
	return found
}

func (n *simNamespace) StatefulSet(ctx context.Context) (found kubectl.StatefulSet, _ error) {
	err := n.send(ctx, func(set *simSet) error {
		found = set.read()
		if n.chance(20) {
			set.version++ // its status changes
		}
		return nil
	})
	return found, err
}

func (n *simNamespace) Update(ctx context.Context, from kubectl.StatefulSet, change kubectl.Change) (now kubectl.StatefulSet, _ error) {
	err := n.send(ctx, func(set *simSet) error {
		if from.ResourceVersion != fmt.Sprint(set.version) {
			return kubectl.ErrConflict
		}
		text := "records the recovery"
		if change.Replicas != set.Replicas || change.ReadReplaced {
			text, set.Generation = fmt.Sprint("scales to ", change.Replicas), set.Generation+1
		}
		for _, m := range n.machines[min(change.Replicas, set.Replicas):set.Replicas] {
			n.checkPodStop(m)
		}
		if change.ReadReplaced {
			set.ReadsReplaced, set.OwnReplaced = true, nil
		}
		maps.Copy(set.Annotations, change.Annotations)
		set.Replicas, set.version = change.Replicas, set.version+1
		now = set.read()
		n.changed(text)
		return nil
	})
	return now, err
}

// checkPodStop adds to the rules of machines that no volume with data is destroyed. A paused cluster may be restarted.
func (r *simRun) checkPodStop(m *simMachine) {
	if claim := r.kube.claims[kubectl.ClaimOf(m.id)]; claim != nil && claim.deleted && m.disk != nil && longAgo(r.lastFault) {
		r.violate("recovery rule 4: %s was stopped, although that destroys its volume", m.id)
	}
	if p := m.process; p != nil && p.data != nil && (p.data.cluster.replaces == nil || p.data.cluster.finished) && longAgo(r.lastFault) {
		r.checkStop(m, false)
	}
}

func (n *simNamespace) Disown(ctx context.Context) error {
	return n.send(ctx, func(*simSet) error { return nil })
}

func (n *simNamespace) Replaced(ctx context.Context) (ids []string, _ error) {
	err := n.send(ctx, func(set *simSet) error {
		ids = set.replaced
		return nil
	})
	return ids, err
}

func (n *simNamespace) SetReplaced(ctx context.Context, _ kubectl.StatefulSet, ids []string) error {
	return n.send(ctx, func(set *simSet) error {
		set.replaced = ids
		n.changed(fmt.Sprint("names the old clusters ", ids))
		return nil
	})
}

func (n *simNamespace) runs(name string) bool {
	pod, m := n.kube.pods[name], n.machineAt(name)
	switch {
	case pod == nil:
		return false
	case pod.worker:
		return n.kube.isMounted(pod)
	}
	return !pod.ranAt.IsZero() && (m.off || time.Since(pod.ranAt) < statusLag)
}

func (n *simNamespace) List(ctx context.Context) (kubectl.Objects, error) {
	found := kubectl.Objects{Pods: map[string]kubectl.Pod{}, Claims: map[string]kubectl.Claim{}}
	return found, n.send(ctx, func(set *simSet) error {
		for name, pod := range set.pods {
			found.Pods[name] = kubectl.Pod{
				Machine: pod.machine, Claims: []string{pod.claim}, Worker: pod.worker, Runs: n.runs(name), HasRun: n.runs(name) || !pod.ranAt.IsZero(),
			}
		}
		for name, claim := range set.claims {
			found.Claims[name] = kubectl.Claim{Volume: map[bool]string{true: "volume-of-" + name}[claim.bound], Deleted: claim.deleted}
		}
		return nil
	})
}

func (n *simNamespace) CreateClaim(ctx context.Context, _ kubectl.StatefulSet, name string) error {
	return n.send(ctx, func(set *simSet) error {
		if set.claims[name] != nil {
			return errors.New("it already exists")
		}
		set.claims[name] = &simClaim{node: n.machine(strings.TrimPrefix(name, kubectl.ClaimOf("")))}
		n.changed("creates " + name)
		return nil
	})
}

func (n *simNamespace) CreateWorker(ctx context.Context, _ kubectl.StatefulSet, w kubectl.Worker) error {
	return n.send(ctx, func(set *simSet) error {
		if claim := set.claims[w.Claim]; claim == nil || claim.deleted {
			return errors.New("its claim is gone")
		} else if len(set.pods) >= set.quota {
			return fmt.Errorf("exceeded quota: %w", kubectl.ErrForbidden)
		}
		set.addPod(w.Name, &simPod{claim: w.Claim, machine: w.Machine, worker: true})
		set.schedule(set.pods[w.Name], "another-machine")
		return nil
	})
}

func (n *simNamespace) DeletePods(ctx context.Context, names ...string) error {
	return n.send(ctx, func(set *simSet) error {
		for _, name := range names {
			if m := n.machineAt(name); m != nil && set.pods[name] != nil && !n.wasJustSynced() {
				n.checkPodStop(m)
			}
			set.deletePod(name)
		}
		return nil
	})
}

func (n *simNamespace) Ask(ctx context.Context, access setup.Access, urls []string) ([]survey.View, error) {
	views, err := n.simRun.Ask(ctx, access, urls)
	n.now(func() {
		for i := range views {
			if n.kube.forbidsExec {
				views[i].Cluster, views[i].Err = nil, kubectl.ErrForbidden
			}
		}
	})
	return views, err
}

// Exec takes long enough for a pod to start meanwhile.
func (n *simNamespace) Exec(ctx context.Context, name string, _ time.Duration, input []byte, args ...string) (output []byte, _ error) {
	if err := nodeapi.Sleep(ctx, time.Second); err != nil {
		return nil, err
	}
	err := n.send(ctx, func(set *simSet) (err error) {
		pod, m := set.pods[name], n.machineAt(name)
		switch {
		case set.forbidsExec:
			return kubectl.ErrForbidden
		case !n.runs(name) || m != nil && (m.process == nil || n.apiDown[m]):
			return errors.New("kubectl exec: no response")
		}
		output, err = n.execute(pod, set.claims[pod.claim], input, args)
		if failed, ok := errors.AsType[*scriptError](err); ok {
			return &kubectl.ExitError{Code: failed.code, Stderr: failed.stderr}
		}
		return err
	})
	return output, err
}

func (n *simNamespace) ReadFile(ctx context.Context, name string, limit time.Duration, path string) ([]byte, error) {
	return n.Exec(ctx, name, limit, nil, "recover-volumes", "read", path)
}

// execute is what highwater does in a pod.
func (n *simNamespace) execute(pod *simPod, claim *simClaim, input []byte, args []string) ([]byte, error) {
	m, has := claim.node, func(flag string) bool { return slices.Contains(args, flag) }
	if has("read") {
		return claim.backup, nil
	}
	if pod.worker {
		if m.process != nil || time.Now().Before(claim.usedUntil) {
			return nil, &scriptError{1, "it is in use by another process"}
		}
		claim.usedUntil = time.Now().Add(time.Second / 2)
	}
	disk := &simConnection{simRun: n.simRun, m: m}
	action := "recover"
	switch {
	case has("inspect"):
		report := kubernetes.VolumeReport{
			HasData: m.disk != nil, DataDir: "/data", Replaces: pod.replaces, Level: m.installed.level, Now: time.Now().Add(m.clockError),
		}
		if has("--stopped") && report.HasData {
			var err error
			if report.Data, err = readReport(disk.data(call{args: []string{"read"}})); err != nil {
				report.Problem = err.Error()
			}
		}
		return json.Marshal(report)
	case has("set-aside"):
		return nil, disk.setAside()
	case has("--without-backup") && m.disk == nil:
		n.checkRecovery(m, nil)
		n.found(simState{}, m.installed.level, m)
		m.disk.paused = true
		n.changed("creates a cluster on " + m.id)
		return json.Marshal(recovery.Report{NewCluster: n.id})
	case has("--without-backup"), has("--from-backup=-"):
		action = "restore"
	case has("--dry-run"):
		action = "read"
	}
	output, err := disk.data(call{args: append([]string{action}, args...), input: input})
	return []byte(output), err
}
