package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/hint"
)

func TestPastedInputIsTrimmedAndOutputIsEscaped(t *testing.T) {
	url := startSingle(t)
	t.Setenv("HIGHWATER_ENDPOINTS", "\ufeff"+url+", "+url+"\r\n"+url+",")
	for _, args := range [][]string{
		{"acquire", "x", "--ttl=1h", "--holder", "a\u202eb", "--metadata", "{\"k\":\"\u009b\"}"},
		{"acquire", "x"}, {"list"}, {"list", "--json"}, {"token", "1\r\n"},
	} {
		if _, out := runLine(t, args...); strings.ContainsAny(out, "\u202e\u009b") || !strings.Contains(out, `a\u202eb`) {
			t.Errorf("%q printed %q", args, out)
		}
	}
	if _, out := runLine(t, "status", "--endpoints", url, "--endpoints", url); strings.Count(out, url+":") != 2 {
		t.Errorf("flags must replace the environment and accumulate:\n%s", out)
	}
}

func TestKubernetesServiceLinkIsNotAPort(t *testing.T) {
	t.Setenv("HIGHWATER_PORT", "tcp://127.0.0.1:8400")
	if _, out := runLine(t, "dev", "--nodes=10"); !strings.Contains(out, "--nodes: must be") {
		t.Errorf("parsing did not reach validation: %s", out)
	}
}

func TestSafetyOverrideFromEnvironmentWarns(t *testing.T) {
	t.Setenv("HIGHWATER_YES", "true")
	missing := t.TempDir() + "/backup"
	if _, out := runLine(t, "snapshot", "restore", missing); !strings.Contains(out, "warning: HIGHWATER_YES") {
		t.Errorf("no warning: %s", out)
	}
	if _, out := runLine(t, "snapshot", "restore", missing, "--yes"); strings.Contains(out, "warning:") {
		t.Errorf("warning despite the flag: %s", out)
	}
}

func TestHintFollowsTheError(t *testing.T) {
	for asJSON, want := range map[bool]string{false: "highwater: failed\nhint: retry\n", true: `"failed; retry"`} {
		var out strings.Builder
		(&streams{Err: &out, JSON: asJSON}).fail(hint.With(errors.New("failed"), "retry"))
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %q, want %q", &out, want)
		}
	}
}
