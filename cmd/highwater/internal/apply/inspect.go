package apply

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// report is the NAME=VALUE lines that a script prints.
type report map[string]string

func parseReport(output, separator string) report {
	r := report{}
	for line := range strings.SplitSeq(output, separator) {
		if name, value, ok := strings.Cut(line, "="); ok {
			r[name] = value
		}
	}
	return r
}

func (r report) decoded(name string) []byte {
	content, _ := base64.StdEncoding.DecodeString(r[name]) // the session has checked the transfer
	return content
}

func (r report) environment() map[string]string {
	return parseReport(string(r.decoded("environment")), "\x00")
}

// level returns the highest feature level in the output of highwater version --json, or 0.
func (r report) level(name string) int {
	var info struct {
		Version string `json:"version"`
		Level   int    `json:"max_feature_level"`
	}
	switch {
	case json.Unmarshal([]byte(r[name]), &info) != nil:
		return 0
	case info.Level > 0:
		return info.Level
	case strings.HasPrefix(info.Version, "v0.1."): // releases before v0.3.0 do not say
		return 1
	}
	return 2
}

var unitDataDir = regexp.MustCompile(`(?:^| )HIGHWATER_DATA_DIR=(\S+)|"HIGHWATER_DATA_DIR=([^"]+)"`)

// inspect fills in the facts about a machine. It sends no secret, and changes nothing.
func inspect(ctx context.Context, s *session, m *machine) error {
	names := append(slices.Sorted(maps.Keys(m.want)), machineRecordFile)
	output, err := s.run(ctx, step{script: "inspect", args: names})
	if err != nil {
		return err
	}
	r := parseReport(output, "\n")
	m.readFiles(r, names)
	m.readService(r)

	dirs := []string{m.dataDir(settingsOf(m.want))}
	for _, settings := range m.currentSettings() {
		dirs = append(dirs, m.dataDir(settings))
	}
	output, err = s.run(ctx, step{script: "has-data", args: slices.Compact(dirs)})
	m.hasData = err == nil && strings.TrimSpace(output) != "false"
	return err
}

func (m *machine) readFiles(r report, names []string) {
	m.have = setup.Files{}
	for i, name := range names {
		index := strconv.Itoa(i)
		if _, exists := r["file"+index]; !exists {
			continue
		}
		if name == machineRecordFile {
			var err error
			m.record, err = decodeRecord[machineRecord](r.decoded("file" + index)) // a corrupt record counts as none
			m.newerRecord = errors.Is(err, errNewerRecord)
			continue
		}
		m.have[name] = r.decoded("file" + index)
		if r["unreadable"+index] != "" && name != settingsFile { // systemd reads that one
			m.unreadable = append(m.unreadable, name)
		}
	}
	m.want = withPauseOf(m.have, m.want)
}

func (m *machine) readService(r report) {
	for text := range strings.FieldsSeq(r["addresses"]) {
		if address, err := netip.ParseAddr(text); err == nil {
			m.addresses = append(m.addresses, address)
		}
	}
	m.binary, m.installed = r["binary"], r["binary"] != "" && r["LoadState"] != "not-found"
	if found := unitDataDir.FindStringSubmatch(r["Environment"]); found != nil {
		m.unitDataDir = found[1] + found[2]
	}
	m.installedLevel = r.level("installed_version")
	m.runningLevel = m.installedLevel
	if environment := r.environment(); hasSettings(environment) { // otherwise it is starting or exiting
		m.running = environment
		if _, m.stale = r["replaced_version"]; m.stale {
			m.runningLevel = r.level("replaced_version")
		}
	}
	m.enabled = r["UnitFileState"] == "enabled"
	// systemd restarts a node unless someone has stopped it, or its settings are invalid.
	retried := r["ActiveState"] == "active" || r["ActiveState"] == "activating"
	m.crashing = m.enabled && m.running == nil && (retried || r["ActiveState"] == "failed" && r["ExecMainStatus"] == "2")
}

// check tries a machine's new files, with the binary of the package if there is one. An error means that the machine
// cannot be used, and says nothing about the files.
func check(ctx context.Context, s *session, m *machine, deb []byte) error {
	m.check.level = m.installedLevel
	if deb != nil {
		output, err := s.run(ctx, step{script: "unpack", input: deb, timeout: packageTimeout})
		if failed, ok := errors.AsType[*stepError](err); ok {
			m.check.failure = "--package: " + failed.Error()
			return nil
		} else if err != nil {
			return err
		}
		r := parseReport(output, "\n")
		m.check.level, m.check.installs = r.level("version"), r["installed"] == ""
	}
	output, err := s.run(ctx, step{script: "check", input: archive(pick(m.want, m.outdated()))})
	if err == nil {
		m.check.read(parseReport(output, "\n"))
	}
	return err
}

var unknownSetting = regexp.MustCompile(`unknown environment variable (\w+)`)

func (c *checkResult) read(r report) {
	output := string(r.decoded("output"))
	for line := range strings.Lines(output) {
		line = strings.TrimPrefix(strings.TrimSpace(line), "warning: ")
		if found := unknownSetting.FindStringSubmatch(line); found != nil {
			c.unknown = append(c.unknown, found[1])
		}
		if line != "" && line != "the settings are valid" && !strings.HasPrefix(line, `See "highwater`) {
			c.notes = append(c.notes, strings.TrimPrefix(line, "highwater: "))
		}
	}
	c.environment = r.environment()
	switch {
	case strings.Contains(output, "unknown flag --check"):
		c.notes = []string{"releases before v0.8.0 cannot check their settings"}
	case r["code"] != "0":
		c.failure = fmt.Sprintf("highwater serve --check exited with %s: %s", r["code"], oneLine(strings.Join(c.notes, "; ")))
	}
	if c.failure == "" && len(c.environment) == 0 {
		c.failure = "systemd-run did not report the node's environment"
	}
}

// archive sets the modes itself, because Git does not keep those in the directory.
func archive(files setup.Files) []byte {
	var buffer bytes.Buffer
	w := tar.NewWriter(&buffer)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &tar.Header{Name: name, Size: int64(len(files[name])), Mode: 0o600}
		if strings.HasSuffix(name, ".crt") {
			header.Mode = 0o644
		}
		if err := w.WriteHeader(header); err != nil {
			panic(err) // a buffer does not fail, and tar accepts every file's name
		}
		w.Write(files[name])
	}
	w.Close()
	return buffer.Bytes()
}
