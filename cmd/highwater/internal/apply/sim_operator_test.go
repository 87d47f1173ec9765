package apply

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
)

// simRun is one run of highwater apply, and the operator's view of the network.
type simRun struct {
	*sim
	number  int
	request Request
	ctx     context.Context
	kill    context.CancelFunc

	sshDown, apiDown map[*simMachine]bool
	misrouted        map[string]*simMachine // where ssh leads instead, by node ID
	connections      []*simConnection
	namespace        *simNamespace // in their place, on Kubernetes
	steps            int
	faultsAt         []int             // the steps before which a fault strikes
	after            func(text string) // is called after each change, for a scripted fault
	confirming       func()            // is called while the user reads the plan
	// onlyRevokes means that nothing else is to be done, so that no fault is a reason to refuse.
	onlyRevokes bool

	changes int
	stopped []string
}

func (s *sim) newRun(request Request) *simRun {
	s.runs++
	request.Dir, request.Wait = s.dir, 20*time.Second
	for _, n := range request.Nodes {
		s.machine(n.ID)
	}
	r := &simRun{sim: s, number: s.runs, request: request, sshDown: map[*simMachine]bool{}, apiDown: map[*simMachine]bool{}}
	r.confirming = func() {}
	r.ctx, r.kill = context.WithCancel(s.t.Context())
	s.running = append(s.running, r)
	return r
}

func (r *simRun) changed(text string) {
	r.changes++
	r.note("run %d: %s", r.number, text)
	if r.kube == nil {
		r.checkLocks(text)
	}
	if r.after != nil {
		r.after(text)
	}
}

// outcome is how a run has ended. Its text is empty after exit code 0.
type outcome struct {
	text     string
	refused  bool
	plan     []Step
	warnings string
}

func (r *simRun) apply() (o outcome) {
	defer r.kill()
	var before map[string]string
	var keys []string // of the machines that leave
	r.now(func() {
		before = r.readDirectory()
		for _, id := range r.request.Remove {
			keys = append(keys, settingsOf(r.machine(id).files)["HIGHWATER_API_KEY"])
		}
		r.note("run %d: apply %s", r.number, flagsOf(r.request))
	})
	var said []string
	run, err := prepare(r.ctx, r.request, r.dial, r, func(text string) { said = append(said, text) })
	var problems []string
	if err == nil {
		defer run.Close()
		_ = r.step(r.ctx, 2*time.Second, r.confirming)
		if err = r.ctx.Err(); err == nil {
			err = run.Execute(r.ctx)
		}
		problems = run.NotDone
	}
	if err != nil {
		problems = append(problems, err.Error())
	}
	o = outcome{text: strings.Join(problems, "\n"), refused: run == nil || !run.Applied}
	if run != nil {
		o.plan, o.warnings = run.Plan, strings.Join(run.Warnings, "\n")
	}
	r.now(func() {
		if run != nil {
			r.noteOutput(run.Result, said)
		}
		r.note("run %d ends: %s", r.number, o.text)
		if o.refused {
			r.checkRefusal(before)
		}
		if r.ctx.Err() == nil && r.request.Recovery == nil &&
			(!o.refused || (r.onlyRevokes || strings.Contains(o.text, "--check failed")) && !r.shared && !errors.Is(err, ErrBusy)) {
			r.checkRevocation()
		}
		if o.text == "" {
			r.checkSuccess()
			r.checkCarriedOut(o, keys)
		}
	})
	return o
}

// noteOutput adds to the events what the operator has read.
func (r *simRun) noteOutput(result any, progress []string) {
	text, err := json.Marshal(result)
	testkit.Must(r.t, err)
	r.note("run %d has printed %s and %q", r.number, text, progress)
}

func flagsOf(r Request) string {
	var flags []string
	for _, n := range r.Nodes {
		flags = append(flags, n.String())
	}
	for name, value := range map[string]any{
		"new-cluster": r.NewCluster, "restart": r.Restart, "renew": r.Renew, "raise-feature-level": r.RaiseFeatureLevel,
		"remove": r.Remove, "replace": r.Replace, "start": r.Start, "overwrite": r.Overwrite, "rotate-ca": r.RotateCA,
		"package": filepath.Base(r.Package), "max-restarts": r.MaxRestarts != nil,
	} {
		if text := fmt.Sprint(value); !slices.Contains([]string{"", ".", "[]", "false"}, text) {
			flags = append(flags, "--"+name+"="+text)
		}
	}
	if r.Recovery != nil {
		v := r.Recovery
		flags = append(flags, fmt.Sprintf("--recover (lost %v, survivor %q, backup %q, none %t, discard %t, %v)",
			v.Lost, v.Survivor, filepath.Base(v.FromBackup), v.WithoutBackup, v.DiscardData, v.Starts))
	}
	slices.Sort(flags)
	return strings.Join(flags, " ")
}

var (
	namedFlag        = regexp.MustCompile(`--(start|replace|remove|overwrite) (n\d+)(, or --start)?|--(raise-feature-level|new-cluster)|(?:add|and) --(package)`)
	stopByHand       = regexp.MustCompile(`stop it by hand, and add --start (n\d+)`)
	disabledWithData = regexp.MustCompile(`(n\d+) is disabled and has data`)
	// impossible matches the refusals of a request that no flag can make right.
	impossible = regexp.MustCompile(`must stay listed|must come first|a step of the CA's rotation has not reached|` +
		`does not support the cluster's feature level|no quorum would remain|no node answers|it has data, which apply never moves`)
)

// finish is rule 6: once the faults have ended, repeating the command, with the flags that it names, reaches 0. The
// operator first takes back a harmful setting, and gives up a request that is impossible.
func (s *sim) finish(request Request) {
	s.endFaults()
	if s.harmed {
		s.set(s.nodeIDs(), harmfulSetting, "")
		s.set(s.nodeIDs(), "HIGHWATER_DATA_DIR", "")
		s.harmed = false
	}
	request.MaxRestarts = nil
	var last outcome
	for range 12 {
		if last = s.newRun(request).apply(); last.text == "" || s.violation != "" {
			s.settled, s.shared, s.running = true, false, nil
			return
		}
		if last.refused && impossible.MatchString(last.text) {
			request = Request{}
		}
		if strings.HasPrefix(last.text, "cannot ask the cluster before dropping") { // whose hint says to copy the new API key first
			s.newRun(Request{}).apply()
		}
		if advice := stopByHand.FindStringSubmatch(last.text); advice != nil {
			s.machine(advice[1]).stop()
		}
		if advice := disabledWithData.FindStringSubmatch(last.text); advice != nil {
			s.machine(advice[1]).enabled = true
		}
		s.addNamedFlags(&request, last.text)
		if !last.refused && len(s.nodeIDs()) == 2 { // which is never healthy
			request.Nodes, request.Package = s.newNodes(1), s.packagePath(s.release)
		}
	}
	s.violate("rule 6: a dead end: %s", last.text)
}

func (s *sim) addNamedFlags(request *Request, text string) {
	for _, named := range namedFlag.FindAllStringSubmatch(text, -1) {
		switch name, id := named[1]+named[4]+named[5], named[2]; {
		case name == "start", named[3] != "":
			request.Start = append(request.Start, id)
		case name == "replace":
			request.Replace = append(request.Replace, id)
		case name == "remove":
			request.Remove = append(request.Remove, id)
		case name == "overwrite":
			request.Overwrite = append(request.Overwrite, id)
		case name == "raise-feature-level":
			request.RaiseFeatureLevel = true
		case name == "new-cluster":
			request.NewCluster = len(s.clusters) == 0
		case name == "package":
			request.Package = s.packagePath(s.release)
		}
	}
}

func (s *sim) packagePath(r *simRelease) string {
	path := filepath.Join(s.root, r.version+".deb")
	if _, err := os.Stat(path); err != nil {
		testkit.Must(s.t, os.WriteFile(path, r.deb(), 0o600))
	}
	return path
}

func (s *sim) readNodes() map[string]setup.Files {
	nodes, err := setup.ReadNodes(s.dir)
	testkit.Must(s.t, err)
	return nodes
}

func (s *sim) nodeIDs() (ids []string) {
	if s.kube != nil {
		return s.kube.podNames
	}
	entries, err := os.ReadDir(s.dir)
	testkit.Must(s.t, err)
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), "n") {
			ids = append(ids, entry.Name())
		}
	}
	return ids
}

// readDirectory returns the contents of all its files.
func (s *sim) readDirectory() map[string]string {
	files := map[string]string{}
	testkit.Must(s.t, filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			var content []byte
			content, err = os.ReadFile(path)
			files[path] = string(content)
		}
		return err
	}))
	return files
}

// edit deletes the lines of a file in the directory that contain a text, and appends another.
func (s *sim) edit(name, deleted, appended string) {
	path := filepath.Join(s.dir, name)
	content, err := os.ReadFile(path)
	testkit.Must(s.t, err)
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(string(content))), func(line string) bool { return strings.Contains(line, deleted) })
	testkit.Must(s.t, os.WriteFile(path, []byte(strings.Join(lines, "")+appended), 0o600))
}

// set deletes the setting if the value is empty.
func (s *sim) set(ids []string, name, value string) {
	s.note("the operator sets %s=%s for %s", name, value, ids)
	line := ""
	if value != "" {
		line = name + "=" + value + "\n"
	}
	for _, id := range ids {
		s.edit(id+"/"+settingsFile, name+"=", line)
	}
}
