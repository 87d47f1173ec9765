package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/testkit"
)

func TestRulesAreSplitIntoLines(t *testing.T) {
	got, err := splitRules([]string{"PUT,POST /a => a\r\n\r\n  '* /b => b'\n", "PUT /c\n => c"}, hclog.NewNullLogger())
	must(t, err)
	if want := []string{"PUT,POST /a => a", "* /b => b", "PUT /c\n => c"}; !slices.Equal(got, want) {
		t.Errorf("splitRules = %q, want %q", got, want)
	}
}

func TestCommentAfterARuleIsRefusedAndANameWithAHashIsLogged(t *testing.T) {
	for resource, comment := range map[string]bool{
		"a# all jobs": true, "a # all jobs": true, "a #all": true, "a #": true, "a#\tall": true,
		"a#all": false, "a#": false, "invoice #{x}": false, "build #1": false,
	} {
		for _, before := range []string{"", "* /b => b\n"} {
			var logged testkit.Output
			rules := before + "* /a/{x} => " + resource + "\n"
			_, err := splitRules([]string{rules}, hclog.New(&hclog.LoggerOptions{Output: &logged}))
			if (err != nil) != comment || strings.Contains(logged.String(), "[WARN]") == comment {
				t.Errorf("splitRules(%q) returned %v and logged %q; want an error %v, and otherwise a warning", rules, err, &logged, comment)
			}
		}
	}
}

func proxyLine(t *testing.T, listen, rule string) []string {
	return []string{"fence", "proxy", "--no-authority", "https://127.0.0.1:1", "--listen", listen, "--state-dir", t.TempDir(), "--rule", rule}
}

func TestOnlyMalformedProxySettingsAreUsageErrors(t *testing.T) {
	for _, addr := range []string{"8080", ":80800", ":8o80", "http://127.0.0.1:8080"} {
		expect(t, exitUsage, "--listen: must be HOST:PORT", proxyLine(t, addr, "PUT /a => a")...)
	}
	expect(t, exitFailed, "--listen", proxyLine(t, service(t).Listener.Addr().String(), "PUT /a => a")...)
	expect(t, exitUsage, "or a comment", proxyLine(t, "8080", "PUT /a => a# all jobs")...)
}

func TestMalformedListenAddressLeavesNoState(t *testing.T) {
	state := t.TempDir()
	expect(t, exitUsage, "--listen", "fence", "proxy", "--no-authority", "http://127.0.0.1:1", "--listen", "8080", "--state-dir", state, "--rule", "PUT /a => a")
	if files, err := os.ReadDir(state); err != nil || len(files) > 0 {
		t.Errorf("the state directory has %v (%v), want nothing", files, err)
	}
}

func TestStartAfterOneOnATakenPortWarnsOfNewState(t *testing.T) {
	state := t.TempDir()
	must(t, os.Mkdir(state+"/lost+found", 0o700))
	line := []string{"fence", "proxy", "--no-authority", "http://127.0.0.1:1", "--state-dir", state, "--rule", "PUT /a => a", "--listen"}
	expect(t, exitFailed, "--listen", append(line, service(t).Listener.Addr().String())...)
	proxy := start(t, append(line, "127.0.0.1:0")...)
	proxy.AwaitOutput(t, "guarding", 1)
	if got := proxy.Output.String(); !strings.Contains(got, "the state directory is new") {
		t.Errorf("the second start logged\n%swant a warning that its state is new", got)
	}
}

func TestUnusableCertFileIsLoggedAtTheStart(t *testing.T) {
	dir := t.TempDir()
	pki(t, dir, "init")
	must(t, os.WriteFile(dir+"/empty", nil, 0o600))
	for name, usable := range map[string]bool{"ca.crt": true, "missing": false, "empty": false} {
		t.Setenv("SSL_CERT_FILE", dir+"/"+name)
		if _, got := runLine(t, proxyLine(t, "8080", "PUT /a => a")...); strings.Contains(got, "file="+dir) == usable {
			t.Errorf("with SSL_CERT_FILE=%s, the proxy printed %q, want an error with the path: %v", name, got, !usable)
		}
	}
}
