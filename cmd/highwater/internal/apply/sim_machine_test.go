package apply

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// simRelease is a package.
type simRelease struct {
	version string
	level   int
}

var (
	oldRelease     = &simRelease{"v0.18.0", 4}
	currentRelease = &simRelease{"v0.19.0", 4}
	nextRelease    = &simRelease{"v0.20.0", 5}
	simReleases    = []*simRelease{oldRelease, currentRelease, nextRelease}
	// tooOldRelease cannot check its settings. Only scenarios use it.
	tooOldRelease = &simRelease{"v0.14.0", 4}
)

func (r *simRelease) deb() []byte {
	return []byte("package " + r.version)
}

func (r *simRelease) json() string {
	return fmt.Sprintf(`{"version":%q,"max_feature_level":%d}`, r.version, r.level)
}

// The values of harmfulSetting say how it breaks a node.
const (
	harmfulSetting = "HIGHWATER_HARM"
	failsCheck     = "fails-check"
	exitsWith1     = "exits-with-1"
	exitsWith2     = "exits-with-2"
	closesAPI      = "closes-api"
	closesPeers    = "closes-peers"
	losesData      = "loses-data" // stands for HIGHWATER_DATA_DIR
)

// simMachine is a machine with systemd.
type simMachine struct {
	id, host string
	latency  time.Duration

	files           setup.Files
	installed       *simRelease
	disk            *simData // nil if it is empty
	setAside        []*simData
	retryAt         time.Time // of a node that has exited
	disabledByHand  bool
	gone            bool // it never boots again
	hasOtherHostKey bool // than the machine that had its address before
	enabled         bool
	active          bool // systemd runs the node, or keeps trying to
	gaveUp          bool
	process         *simProcess
	stoppedAt       time.Time // by a run
	lock            *simConnection

	simFaults
}

type simProcess struct {
	*simRelease
	settings map[string]string
	listed   []string
	started  time.Time
	removed  bool
	paused   bool
	data     *simData // which outlasts files that disappear
	keys     []byte
}

func (s *sim) machine(id string) *simMachine {
	if s.kube != nil {
		return s.machineAt(id)
	}
	number, _ := strconv.Atoi(id[1:])
	for len(s.machines) < number {
		n := len(s.machines) + 1
		s.machines = append(s.machines, &simMachine{
			id: fmt.Sprint("n", n), host: fmt.Sprint("10.0.0.", n), files: setup.Files{},
			latency: 10*time.Millisecond + time.Duration(n*n)*10007*time.Nanosecond,
		})
	}
	return s.machines[number-1]
}

// machineAt returns nil if no machine has that address.
func (s *sim) machineAt(host string) *simMachine {
	for _, m := range slices.Concat(s.machines, s.abandoned) {
		if m.host == host {
			return m
		}
	}
	return nil
}

func (m *simMachine) store(data *simData) {
	m.disk = data
	if m.process != nil {
		m.process.data = data
	}
}

func (m *simMachine) listens() bool {
	return m.process != nil && !m.process.removed && time.Since(m.process.started) >= startTime
}

// networked reports whether the node can talk to the others.
func (m *simMachine) networked() bool {
	return m.listens() && !m.cutOff && m.process.settings[harmfulSetting] != closesPeers
}

func (m *simMachine) supervise() {
	if !m.active || m.process != nil || time.Now().Before(m.retryAt) {
		return
	}
	switch content := m.files[settingsFile]; {
	case bytes.Contains(content, []byte(exitsWith1)), m.disk != nil && m.disk.corrupt:
	case bytes.Contains(content, []byte(exitsWith2)), bytes.Contains(content, []byte(failsCheck)), content == nil:
		m.active, m.gaveUp = false, true
	default:
		settings := settingsOf(m.files)
		// checkSettings lets a wrapper add a variable that the settings lack, so adding one would be no fault.
		if m.overridesSetting && settings["HIGHWATER_MAX_WAIT"] != "" {
			settings["HIGHWATER_MAX_WAIT"] = "1h"
		}
		m.gaveUp = false
		m.process = &simProcess{
			simRelease: cmp.Or(m.pinned, m.installed), settings: settings, listed: listedIDs(settings), started: time.Now(),
			data: m.disk, keys: m.files[authFile], paused: settings["HIGHWATER_PAUSED"] != "" || m.disk != nil && m.disk.paused,
		}
	}
}

func (m *simMachine) stop() {
	m.active, m.gaveUp, m.process, m.retryAt = false, false, nil, time.Time{}
}
