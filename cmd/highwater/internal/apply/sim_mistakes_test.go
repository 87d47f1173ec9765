package apply

import (
	"maps"
	"os"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
)

// simMistake is something that a run must refuse. make gets the first node's machine, and may change that, the
// directory or the run.
type simMistake struct {
	refusal string
	make    func(r *simRun, m *simMachine)
}

func (m *simMachine) edit(name, old, new string) {
	m.files[name] = []byte(strings.Replace(string(m.files[name]), old, new, 1))
}

var simMistakes = []simMistake{
	{"edited on the machine", func(_ *simRun, m *simMachine) { m.edit(settingsFile, "\n", "\nGOGC=50\n") }},
	{"OUTDATED", func(_ *simRun, m *simMachine) {
		m.edit(settingsFile, "\n", "\nGOGC=50\n")
		m.edit(machineRecordFile, `"revision": "`, `"revision": "later`)
	}},
	{"not from this directory", func(_ *simRun, m *simMachine) {
		m.edit(settingsFile, "\n", "\nGOGC=50\n")
		delete(m.files, machineRecordFile)
	}},
	{"would work again", func(r *simRun, _ *simMachine) { r.edit(authFile, `"app0"`, keyLine("app0")) }},
	{"ssh leads to the machine of", func(_ *simRun, m *simMachine) { m.edit(settingsFile, "NODE_ID=", "NODE_ID=other") }},
	{"ssh leads to the same machine", func(r *simRun, m *simMachine) {
		r.request.Nodes = []setup.Node{{ID: "n9", Host: "10.0.9.9", Port: 8400}}
		r.misrouted = map[string]*simMachine{"n9": m}
	}},
	{"another CA", func(_ *simRun, m *simMachine) {
		m.files[caFile] = []byte(newCA)
		delete(m.files, machineRecordFile)
	}},
	{"machine without settings", func(_ *simRun, m *simMachine) { delete(m.files, settingsFile) }},
	{"newer release", func(_ *simRun, m *simMachine) { m.files[machineLineageFile] = []byte(`{"version":2}`) }},
	{"is not installed", func(_ *simRun, m *simMachine) { m.installed = nil }},
	{"delete HIGHWATER_PAUSED", func(r *simRun, m *simMachine) { r.set([]string{m.id}, "HIGHWATER_PAUSED", "true") }},
	{"HIGHWATER_DATA_DIR differs", func(r *simRun, m *simMachine) { r.set([]string{m.id}, "HIGHWATER_DATA_DIR", "/other") }},
	{"HIGHWATER_LOG_STORE differs", func(r *simRun, m *simMachine) { r.set([]string{m.id}, "HIGHWATER_LOG_STORE", "bolt") }},
	{"serve --check failed", func(r *simRun, m *simMachine) { r.set([]string{m.id}, harmfulSetting, failsCheck) }},
	{"systemd ignores", func(r *simRun, m *simMachine) { r.edit(m.id+"/"+settingsFile, "PPROF", "HIGHWATER_PPROF true\n") }},
	{"has no node n9", func(r *simRun, _ *simMachine) { r.request.Start = []string{"n9"} }},
	{"must name a node", func(r *simRun, _ *simMachine) { r.request.Remove = []string{"n9"} }},
	{"a majority of the members must stay listed", func(r *simRun, _ *simMachine) {
		for _, id := range r.nodeIDs() {
			r.request.Nodes = append(r.request.Nodes, setup.Node{ID: id, Host: "10.0.9." + id[1:], Port: 8400})
		}
	}},
	{"changed while this command ran", func(r *simRun, _ *simMachine) {
		r.shared = true
		r.confirming = func() { r.edit(authFile, "late", keyLine("late")) }
	}},
	{"needs no recovery", func(r *simRun, _ *simMachine) { r.request.Recovery = r.recovery(Recovery{}) }},
}

// makeMistake takes the mistake back afterwards.
func (s *sim) makeMistake(mistake simMistake) {
	if len(s.revoked) == 0 {
		s.revoke()
	}
	s.finish(Request{})
	r, m := s.newRun(Request{}), s.machine(s.nodeIDs()[0])
	files, installed, directory := maps.Clone(m.files), m.installed, s.readDirectory()
	mistake.make(r, m)
	if o := r.apply(); !o.refused || !strings.Contains(o.text, mistake.refusal) {
		s.violate("the run ended with %q, want a refusal with %q", o.text, mistake.refusal)
	}
	m.files, m.installed, s.shared = files, installed, false
	for path, content := range directory {
		testkit.Must(s.t, os.WriteFile(path, []byte(content), 0o600))
	}
}
