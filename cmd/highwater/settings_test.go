package main

import (
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// parseServe returns the settings that serve would run with.
func parseServe(t *testing.T, args ...string) serve {
	t.Helper()
	parser := newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard})
	command, err := parse(parser, append([]string{"serve"}, args...))
	must(t, err)
	return command.Selected().Target.Interface().(serve)
}

func TestSettingsAreCleaned(t *testing.T) {
	settings := map[string]string{
		"node-id": "n1", "data-dir": filepath.Join(t.TempDir(), "my data"), "http-addr": "127.0.0.1:1",
		"initial-cluster": "n1=127.0.0.1:8401", "join": "http://127.0.0.1:2,http://127.0.0.1:3", "min-voters": "5",
		"raft-timeout": "1s", "log-format": "json", "pprof": "true", "audit-log": "-", "token-floor": "auto",
	}
	var plain []string
	for name, value := range settings {
		plain = append(plain, "--"+name+"="+value)
	}
	want := parseServe(t, plain...)
	pad := func(value string) string { return "\ufeff '" + value + "' \r" }
	var joined, separate []string
	for name, value := range settings {
		joined = append(joined, "--"+name+"="+pad(value))
		if name == "pprof" {
			separate = append(separate, "--pprof")
		} else {
			separate = append(separate, "--"+name, pad(value))
		}
	}
	got := map[string]serve{"--flag=value": parseServe(t, joined...), "--flag value": parseServe(t, separate...)}
	for name, value := range settings {
		t.Setenv("HIGHWATER_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_")), pad(value))
	}
	got["environment"] = parseServe(t)
	for source, s := range got {
		if !reflect.DeepEqual(s, want) {
			t.Errorf("%s: got %+v, want %+v", source, s, want)
		}
	}
}

func TestMistypedDirectoriesAreRefusedByName(t *testing.T) {
	for path, want := range map[string]string{
		`"data`: "a stray quote", `data'`: "a stray quote", `"data" # disk 2`: "a comment", "da\rta": "a control",
		"~/data": "an unexpanded", "$HOME/data": "an unexpanded", "data/${NODE}": "an unexpanded",
		"/my data/#1/it's~$": "",
	} {
		if got := pathProblem(path); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q has %q, want %q", path, got, want)
		}
	}
	t.Chdir(t.TempDir())
	t.Setenv("HIGHWATER_DATA_DIR", `"data`)
	for name, args := range map[string][]string{
		"HIGHWATER_DATA_DIR": {"serve", "--node-id=n1"},
		"--state-dir":        {"fence", "proxy", "http://127.0.0.1:1", "--listen=x", "--rule=x", "--state-dir=~/state"},
	} {
		if code, out := runLine(t, args...); code != exitUsage || !strings.Contains(out, name+": must be a plain") {
			t.Errorf("exit code %d: %s", code, out)
		}
	}
	if code, out := runLine(t, "version"); code != exitDone {
		t.Errorf("a command without the setting failed: %s", out)
	}
	if created, _ := os.ReadDir("."); len(created) > 0 {
		t.Errorf("created %v", created)
	}
}

func TestBlankPathIsRefused(t *testing.T) {
	parser := func() *kong.Kong { return newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard}) }
	for _, blank := range []string{`""`, " ", "\r"} {
		t.Setenv("HIGHWATER_AUTH_FILE", blank)
		_, err := parse(parser(), []string{"serve", "--node-id=n1", "--data-dir=data"})
		if err == nil || !strings.Contains(err.Error(), "--auth-file: must be a path") {
			t.Errorf("%q: got %v", blank, err)
		}
	}
}

func TestMisreadVariablesAreRefused(t *testing.T) {
	for name, value := range map[string]string{
		"\ufeffHIGHWATER_AUTH_FILE": "keys",
		"HIGHWATER_AUTH_FILE ":      "keys",
		"HIGHWATER_AUTH_FILE":       "keys\rHIGHWATER_NODE_ID=n1",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			if err := checkEnvironment(); err == nil || !strings.Contains(err.Error(), "HIGHWATER_AUTH_FILE") {
				t.Errorf("got %v", err)
			}
		})
	}
}
