package apply

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// simRelease is a package.
type simRelease struct {
	version string
	level   int
}

var (
	oldRelease     = &simRelease{"v0.14.0", 4}
	currentRelease = &simRelease{"v0.15.0", 4}
	nextRelease    = &simRelease{"v0.16.0", 5}
	simReleases    = []*simRelease{oldRelease, currentRelease, nextRelease}
)

func (r *simRelease) deb() []byte {
	return debOf("data.tar", archive(setup.Files{"./usr/bin/highwater": []byte(r.version)}))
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

	files     setup.Files
	installed *simRelease
	hasData   bool
	enabled   bool
	active    bool // systemd runs the node, or keeps trying to
	gaveUp    bool
	process   *simProcess
	stoppedAt time.Time // by a run
	lock      *simConnection

	simFaults
}

type simProcess struct {
	*simRelease
	settings map[string]string
	listed   []string
	started  time.Time
	removed  bool
}

func (s *sim) machine(id string) *simMachine {
	number := int(id[1] - '0')
	for len(s.machines) < number {
		n := len(s.machines) + 1
		s.machines = append(s.machines, &simMachine{
			id: fmt.Sprint("n", n), host: fmt.Sprint("10.0.0.", n), files: setup.Files{},
			latency: 10*time.Millisecond + time.Duration(n*n)*10007*time.Nanosecond,
		})
	}
	return s.machines[number-1]
}

func (m *simMachine) listens() bool {
	return m.process != nil && !m.process.removed && time.Since(m.process.started) >= startTime
}

// networked reports whether the node can talk to the others.
func (m *simMachine) networked() bool {
	return m.listens() && !m.cutOff && m.process.settings[harmfulSetting] != closesPeers
}

func (m *simMachine) supervise() {
	if !m.active || m.process != nil {
		return
	}
	switch content := m.files[settingsFile]; {
	case bytes.Contains(content, []byte(exitsWith1)):
	case bytes.Contains(content, []byte(exitsWith2)), bytes.Contains(content, []byte(failsCheck)), content == nil:
		m.active, m.gaveUp = false, true
	default:
		settings := settingsOf(m.files)
		m.gaveUp = false
		m.process = &simProcess{simRelease: cmp.Or(m.pinned, m.installed), settings: settings, listed: listedIDs(settings), started: time.Now()}
	}
}

func (m *simMachine) stop() { m.active, m.gaveUp, m.process = false, false, nil }

// silenceLimit is how long remote/session.sh keeps the lock of a connection that has stalled.
const silenceLimit = 50 * time.Second

// simConnection is a connection that does what the scripts in the directory remote do.
type simConnection struct {
	*simRun
	m        *simMachine
	inUse    sync.Mutex
	holder   string
	unpacked *simRelease
	// broken means that no further call arrives. If it is also silent, nothing tells the run.
	broken, silent bool
	// The lock lasts until both times, once the connection is broken.
	busyUntil, noticedAt time.Time
	lost                 error
}

func (r *simRun) dial(ctx context.Context, id, _ string) (connection, error) {
	var c *simConnection
	m := r.machine(id)
	err := r.step(ctx, 20*m.latency, func() {
		if !m.off && !r.sshDown[m] {
			c = &simConnection{simRun: r, m: m}
			r.connections = append(r.connections, c)
		}
	})
	if c == nil {
		return nil, cmp.Or(err, errors.New("ssh failed"))
	}
	return c, nil
}

func (c *simConnection) sever(silently bool) {
	if !c.broken {
		c.broken, c.silent, c.noticedAt = true, silently, time.Now()
		if silently {
			c.noticedAt = c.noticedAt.Add(silenceLimit)
		}
	}
}

func (c *simConnection) holdsLock() bool {
	return c != nil && c.m.lock == c && (!c.broken || time.Now().Before(c.noticedAt) || time.Now().Before(c.busyUntil))
}

func (c *simConnection) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sever(false)
}

func (c *simConnection) run(ctx context.Context, request call) (output string, failure error) {
	if c.lost != nil {
		return "", c.lost
	}
	if !c.inUse.TryLock() {
		panic("two calls use the connection to " + c.m.id + " at once")
	}
	defer c.inUse.Unlock()
	var takes time.Duration
	err := c.step(ctx, c.m.latency, func() {
		if !c.broken {
			output, takes, failure = c.execute(request)
			c.busyUntil = time.Now().Add(takes)
		}
	})
	broken, silent := false, false
	if err == nil {
		err = c.step(ctx, c.m.latency+takes, func() { broken, silent = c.broken, c.silent })
	}
	if silent {
		err = sleep(ctx, cmp.Or(request.timeout, callTimeout))
	}
	if err != nil || broken {
		c.lost = cmp.Or(err, errors.New("ssh failed"))
		return "", c.lost
	}
	return output, failure
}

var errSimDiskFull = &scriptError{1, "No space left on device"}

func (c *simConnection) execute(request call) (output string, takes time.Duration, _ error) {
	m := c.m
	switch request.script {
	case "lock":
		if m.lock.holdsLock() {
			return m.lock.holder, 5 * time.Second, &scriptError{code: exitLocked}
		}
		m.lock, c.holder = c, request.args[0]
	case "inspect":
		return m.inspect(request.args), 0, nil
	case "has-data":
		return fmt.Sprint(m.hasData && !m.hidesData), 0, nil
	case "has-package":
		return fmt.Sprint(m.installed != nil && sha256Of([]byte(m.installed.version)) == request.args[0]), 0, nil
	case "unpack":
		if m.diskFull {
			return "", 0, errSimDiskFull
		}
		c.unpacked = simReleases[slices.IndexFunc(simReleases, func(r *simRelease) bool { return bytes.Contains(request.input, []byte(r.version)) })]
		return "version=" + c.unpacked.json(), 5 * time.Second, nil
	case "check":
		return m.check(unarchive(request.input)), 0, nil
	case "copy":
		return "", m.slowness, c.copy(request.args, unarchive(request.input))
	case "service":
		takes, err := c.service(request.args[0])
		return "", takes, err
	default:
		panic("the model lacks the script " + request.script)
	}
	return "", 0, nil
}

func environ(settings map[string]string) string {
	var text strings.Builder
	for name, value := range settings {
		text.WriteString(name + "=" + value + "\x00")
	}
	return encoded(text.String())
}

func (m *simMachine) inspect(names []string) string {
	lines := []string{"addresses=" + m.host}
	add := func(when bool, more ...string) {
		if when {
			lines = append(lines, more...)
		}
	}
	add(m.enabled, "UnitFileState=enabled")
	add(m.active, "ActiveState=active")
	add(m.gaveUp, "ActiveState=failed", "ExecMainStatus=2")
	if m.installed != nil {
		add(true, "binary="+packagedBinary, "installed_version="+m.installed.json())
	}
	if p := m.process; p != nil {
		add(true, "environment="+environ(p.settings))
		add(p.simRelease != m.installed && !m.wasPinned, "replaced_version="+p.json())
	}
	for i, name := range names {
		add(m.files[name] != nil, fmt.Sprintf("file%d=%s", i, encoded(string(m.files[name]))))
	}
	return strings.Join(lines, "\n")
}

func (m *simMachine) check(given setup.Files) string {
	staged := maps.Clone(m.files)
	maps.Copy(staged, given)
	settings, problem := settingsOf(staged), ""
	if m.diskFull || settings[harmfulSetting] == failsCheck {
		problem = "it would not start"
	}
	var unknown []string
	if saysFormed(staged) && m.installed == oldRelease {
		unknown = append(unknown, setup.FormedSetting)
	}
	return fmt.Sprintf("verdict={\"problem\":%q,\"unknown\":%q}\nenvironment=%s", problem, unknown, environ(settings))
}

func unarchive(content []byte) setup.Files {
	files := setup.Files{}
	for r := tar.NewReader(bytes.NewReader(content)); ; {
		header, err := r.Next()
		if err != nil {
			return files
		}
		files[header.Name], _ = io.ReadAll(r)
	}
}

func (c *simConnection) copy(unchanged []string, files setup.Files) error {
	m := c.m
	for pair := range slices.Chunk(unchanged, 2) {
		if sha256Of(m.files[pair[0]]) != pair[1] {
			return &scriptError{1, pair[0] + " was edited while this command ran"}
		}
	}
	if m.diskFull {
		return errSimDiskFull
	}
	during, after := files[".during"], files[".after"]
	delete(files, ".during")
	delete(files, ".after")
	names := slices.Sorted(maps.Keys(files))
	c.changed(fmt.Sprintf("copies to %s: %s", m.id, names))
	c.checkCopy(m, files)
	m.files[machineRecordFile] = during
	for _, name := range names {
		if m.diesInCopy && c.chance(50) {
			c.powerOff(m)
			return nil
		}
		m.files[name] = files[name]
	}
	m.files[machineRecordFile] = after
	c.checkTrust()
	return nil
}

func (c *simConnection) service(action string) (takes time.Duration, _ error) {
	m := c.m
	switch action {
	case "ping", "log":
		return 0, nil
	case "install":
		if time.Now().Before(m.dpkgBusyUntil) {
			return 0, &scriptError{exitLocked, "dpkg frontend lock was locked by another process"}
		}
		if takes = 2*time.Second + m.slowness; m.diskFull || m.installFails {
			return takes, &scriptError{1, "dpkg failed"}
		}
		m.installed = c.unpacked
	case "enable", "disable":
		m.enabled = action == "enable"
	case "start":
		m.enabled, m.active = true, true
	case "expect-running":
		if !m.active && !m.gaveUp {
			return 0, &scriptError{1, "someone has stopped it"}
		}
		return 0, nil
	case "stop", "restart":
		c.checkStop(m)
		wanted := action == "restart" && (m.active || m.gaveUp)
		m.stop()
		m.active, m.stoppedAt, m.wasPinned = wanted, time.Now(), m.pinned != nil
	default:
		panic("the model lacks the action " + action)
	}
	c.changed(action + " " + m.id)
	return takes, nil
}
