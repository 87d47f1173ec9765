package apply

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
)

// packagedBinary is where the package installs the binary.
const packagedBinary = "/usr/bin/highwater"

// deb is the content and checksum of a Debian package. apply does not parse the package; the machines do.
type deb struct {
	content  []byte
	checksum string
}

// Verdict is the output of highwater check-settings. Other releases read it, so its fields must stay.
type Verdict struct {
	// Problem is why the node would not start, or "".
	Problem string `json:"problem"`
	// Unknown are the variables that the node would ignore.
	Unknown  []string `json:"unknown"`
	Warnings []string `json:"warnings"`
}

// check tests on a machine whether its node would start with the new files, and stores the result in m.check. It uses
// the binary of the offered package, if any. An error means that the machine cannot be used, and says nothing about the
// files.
func check(ctx context.Context, c connection, m *machine, offered *deb, progress func(string)) error {
	m.check.version, m.check.level = m.installedVersion, m.installedLevel
	if offered != nil {
		err := upload(ctx, c, m, offered, progress)
		if failed, ok := errors.AsType[*scriptError](err); ok {
			m.check.failure = "--package: " + failed.Error()
			return nil
		} else if err != nil {
			return err
		}
	}
	// A binary that is too old cannot run the check. The plan reports its version instead; see whyTooOld.
	if isTooOld(m.check.version) {
		return nil
	}
	output, err := c.run(ctx, call{script: "check", input: archive(pick(m.want, m.outdated()))})
	// If the check script fails on a configured machine, record the failure but return no error. An error would exclude
	// the machine from the run, and the machine would then keep any revoked API keys.
	if failed, ok := errors.AsType[*scriptError](err); ok && !m.isBlank() {
		m.check.failure, m.check.broken = failed.Error(), true
		return nil
	} else if err == nil {
		m.check.read(parseReport(output, "\n"))
	}
	return err
}

// upload unpacks the package on a machine, unless the machine is known to have installed the very same package.
func upload(ctx context.Context, c connection, m *machine, offered *deb, progress func(string)) error {
	if m.installed {
		output, err := c.run(ctx, call{script: "package", args: []string{"recall", offered.checksum}})
		if err != nil || parseReport(output, "\n")["installed"] != "" {
			return err
		}
	}
	size := len(offered.content)
	progress(fmt.Sprintf("uploading the package to %s (%.0f MB)", m.id, float64(size)/1e6))
	output, err := c.run(ctx, call{
		script: "package", args: []string{"unpack", offered.checksum}, input: offered.content, timeout: packageTimeout,
		uploaded: func(sent int) {
			progress(fmt.Sprintf("uploading the package to %s: %d%%", m.id, 100*int64(sent)/int64(max(size, 1))))
		},
	})
	if err != nil {
		return err
	}
	r := parseReport(output, "\n")
	m.check.version, m.check.level = r.binary("version")
	m.check.installs = r["installed"] == ""
	return nil
}

func (c *checkResult) read(r report) {
	var v Verdict
	if text, found := r["verdict"]; !found {
		v.Problem = fmt.Sprintf("exit code %s: %s", r["code"], r.decoded("output"))
	} else if err := json.Unmarshal([]byte(text), &v); err != nil {
		v.Problem = "its verdict cannot be read: " + err.Error()
	}
	c.unknown, c.notes, c.environment = v.Unknown, v.Warnings, r.environment()
	for _, name := range v.Unknown {
		c.notes = append(c.notes, "ignoring unknown environment variable "+name)
	}
	if r["missing"] != "" {
		c.failure = "its unit requires the EnvironmentFile " + r["missing"] + ", which is missing"
	} else if v.Problem != "" {
		c.failure = "highwater serve --check failed: " + oneLine(v.Problem)
	} else if len(c.environment) == 0 {
		c.failure = "systemd-run did not report the node's environment"
	}
}
