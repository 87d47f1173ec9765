package apply

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestSSHCommand(t *testing.T) {
	for text, want := range map[string]string{
		"ssh":                                `["ssh" "fd00::1" "sudo" "-n" "bash"]`,
		" ssh  -J jump\t-l 'the user' ":      `["ssh" "-J" "jump" "-l" "the user" "fd00::1" "sudo" "-n" "bash"]`,
		`ssh -o ProxyCommand="a 'b'" x@{id}`: `["ssh" "-o" "ProxyCommand=a 'b'" "x@n1" "sudo" "-n" "bash"]`,
		`C:\ssh.exe -F "" {host} --`:         `["C:\\ssh.exe" "-F" "" "fd00::1" "--" "sudo" "-n" "bash"]`,
	} {
		ssh, err := ParseSSH(text)
		if got := fmt.Sprintf("%q", ssh.command("n1", "fd00::1", true)); err != nil || got != want {
			t.Errorf("--ssh %q runs %s, with error %v; want %s", text, got, err, want)
		}
	}
}

func FuzzParseSSH(f *testing.F) {
	f.Add(`ssh -o 'a b' "c"d`)
	f.Fuzz(func(t *testing.T, text string) {
		words, err := ParseSSH(text)
		if err != nil {
			return
		}
		var quoted []string
		for _, word := range words {
			quoted = append(quoted, "'"+strings.ReplaceAll(word, "'", `'"'"'`)+"'")
		}
		if again, err := ParseSSH(strings.Join(quoted, " ")); err != nil || !slices.Equal(again, words) {
			t.Errorf("ParseSSH(%q) returned %q and %v, want %q", quoted, again, err, words)
		}
	})
}

func FuzzResponse(f *testing.F) {
	f.Add("environment=QT0xAA==\ncode=0\nfile0=\nreplaced_version={}", "stderr", 75)
	f.Fuzz(func(t *testing.T, stdout, stderr string, code int) {
		encode := base64.StdEncoding.EncodeToString
		line := fmt.Sprintf("tag %d :%s :%s\n", code, encode([]byte(stdout)), encode([]byte(stderr)))
		if got, ok := parseResponse(line, "tag"); !ok || got != (response{code, stdout, stderr}) {
			t.Errorf("parseResponse(%q) returned %v and %t, want its fields", line, got, ok)
		}
		var m machine
		m.readFiles(parseReport(stdout, "\n"), []string{machineRecordFile, authFile})
		m.readService(parseReport(stdout, "\n"))
		m.check.read(parseReport(stdout, "\n"))
	})
}

func TestFailedConnectionGivesTheReasonOfSSH(t *testing.T) {
	testkit.Requires(t, "sh")
	_, err := connect(t.Context(), []string{"sh", "-c", "echo Welcome; echo 'Permission denied' >&2; exit 255"})
	if err == nil || !strings.Contains(err.Error(), "Permission denied") {
		t.Errorf("connect returned %v, want the message of ssh", err)
	}
}
