package apply

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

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

func (r *simRun) dial(ctx context.Context, id, host string) (connection, error) {
	var c *simConnection
	r.mu.Lock() // machine creates those that are missing
	latency := r.machine(id).latency
	m := cmp.Or(r.misrouted[id], r.machineAt(host))
	r.mu.Unlock()
	err := r.step(ctx, 20*latency, func() {
		if m != nil && !m.off && !r.sshDown[m] && !m.hasOtherHostKey {
			c = &simConnection{simRun: r, m: m}
			r.connections = append(r.connections, c)
		}
	})
	if c == nil && err == nil && m != nil && !m.off && m.hasOtherHostKey {
		return nil, fmt.Errorf("ssh failed: Host key for %s has changed and you have requested strict checking", host)
	} else if c == nil {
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
		err = nodeapi.Sleep(ctx, cmp.Or(request.timeout, callTimeout))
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
		return fmt.Sprint(m.disk != nil && !m.hidesData), 0, nil
	case "unmounted":
		return m.failedMount, 0, nil
	case "package":
		return c.offer(request)
	case "lineage":
		if m.diskFull {
			return "", 0, errSimDiskFull
		}
		m.files[machineLineageFile] = request.input
		c.changed("records the recovery on " + m.id)
	case "data":
		output, err := c.data(request)
		return output, time.Second, err
	case "check":
		if id := settingsOf(m.files)["HIGHWATER_NODE_ID"]; id != "" && id != m.id {
			c.violate("the secrets of %s were sent to the machine of %s", m.id, id)
		}
		if m.cannotCheck {
			return "", 0, &scriptError{1, "systemd-run is missing"}
		}
		if cmp.Or(c.unpacked, m.installed) == tooOldRelease {
			return "code=2", 0, nil
		}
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

func (c *simConnection) offer(request call) (output string, takes time.Duration, _ error) {
	if c.m.installed != nil && sha256Of(c.m.installed.deb()) == request.args[1] {
		output = "installed=true\n"
	}
	switch {
	case request.args[0] == "recall":
		return output, 0, nil
	case c.m.diskFull:
		return "", 0, errSimDiskFull
	}
	known := append(slices.Clone(simReleases), tooOldRelease)
	c.unpacked = known[slices.IndexFunc(known, func(r *simRelease) bool { return bytes.Equal(request.input, r.deb()) })]
	return output + "version=" + c.unpacked.json(), 5 * time.Second, nil
}

func environ(settings map[string]string) string {
	var text strings.Builder
	for name, value := range settings {
		text.WriteString(name + "=" + value + "\x00")
	}
	return encoded(text.String())
}

func (m *simMachine) inspect(names []string) string {
	lines := []string{"addresses=" + m.host, fmt.Sprint("clock=", time.Now().Add(m.clockError).Unix())}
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
	if p := m.process; p != nil && !m.hidesProcess {
		add(true, "environment="+environ(p.settings))
		add(p.data != nil, "holds_log=true")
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
	if m.diskFull || m.failsCheck || settings[harmfulSetting] == failsCheck {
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
		c.checkStop(m, action == "restart")
		wanted := action == "restart" && (m.active || m.gaveUp)
		m.stop()
		m.active, m.stoppedAt, m.wasPinned = wanted, time.Now(), m.pinned != nil
	default:
		panic("the model lacks the action " + action)
	}
	c.changed(action + " " + m.id)
	return takes, nil
}

func (c *simConnection) data(request call) (string, error) {
	m, action, old := c.m, request.args[0], c.m.disk
	switch {
	case action == "set-aside":
		return "", c.setAside()
	case m.process != nil:
		return "", &scriptError{1, `{"detail":"it is in use by another process"}`}
	case action == "restore" && old != nil:
		return "", &scriptError{1, "must be empty"}
	case action != "restore" && (old == nil || old.corrupt):
		return "", &scriptError{1, `{"detail":"cannot recover this node"}`}
	case action != "read" && m.diskFull:
		return "", errSimDiskFull
	case action != "read" && m.clockError.Abs() > time.Minute && !slices.Contains(request.args, fmt.Sprint("--token-floor=", c.request.Recovery.TokenFloor)):
		return "", &scriptError{1, `{"detail":"--token-floor: auto requires a correct clock"}`}
	case action != "read" && m.failedMount != "":
		c.violate("recovery rule 4: %s gets data beneath %s", m.id, m.failedMount)
	}
	var result recovery.Report
	if action == "restore" {
		b, state, _ := parseSimBackup(request.input) // the run has verified it
		c.checkRecovery(m, nil)
		c.checkRestore(b)
		c.found(state, m.installed.level, m)
		result.FoundCluster = b.ClusterID
	} else {
		result = recovery.Report{
			FoundCluster: old.cluster.id, Term: old.term, Index: old.index, WrittenAt: old.writtenAt, LastToken: old.lastToken, Paused: old.paused,
		}
		for _, member := range old.cluster.members {
			result.Members = append(result.Members, member.id)
		}
	}
	if action == "recover" {
		c.checkRecovery(m, old)
		c.found(old.simState, old.cluster.level, m)
	}
	if action != "read" {
		m.disk.paused, result.NewCluster = true, c.id
		c.changed(action + "s " + m.id)
	}
	text, err := json.Marshal(result)
	return string(text), err
}

func (c *simConnection) setAside() error {
	m := c.m
	if m.disk == nil {
		return nil
	} else if m.diskFull {
		return errSimDiskFull
	}
	c.checkSetAside(m)
	if m.diesInCopy && c.chance(50) {
		m.disk.corrupt = true
		c.powerOff(m)
		return nil
	}
	m.setAside, m.disk = append(m.setAside, m.disk), nil
	c.changed("sets aside the data of " + m.id)
	return nil
}
