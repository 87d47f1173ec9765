package apply

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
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

func TestFailedConnectionShowsWhatSSHAndTheLoginPrinted(t *testing.T) {
	testkit.Requires(t, "sh")
	_, err := connect(t.Context(), []string{"sh", "-c", "echo Please login; printf 'as admin'; echo 'Permission denied' >&2; exit 255"})
	if want := "Permission denied; the login printed: Please login as admin"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("connect returned %v, want %q", err, want)
	}
}

func TestSSHGetsTheChanceToRestoreTheTerminal(t *testing.T) {
	testkit.Requires(t, "sh")
	dir := t.TempDir()
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	ctx, interrupt := context.WithCancel(t.Context())
	var connecting sync.WaitGroup
	connecting.Go(func() {
		_, _ = connect(ctx, []string{"sh", "-c", `cd "$0"; trap ': > restored; exit' TERM; : > asking; sleep 100 <&- >&- 2>&- & trap 'kill $!' EXIT; wait`, dir})
	})
	testkit.Until(t, "ssh to ask", func() bool { return exists("asking") })
	interrupt()
	connecting.Wait()
	if !exists("restored") {
		t.Error("ssh was killed, want it to get SIGTERM")
	}
}

func TestSSHEndsIfTheRunIsInterruptedAsItStarts(t *testing.T) {
	testkit.Requires(t, "sleep")
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	s, err := connect(ctx, []string{"sleep", "100"})
	select {
	case <-s.responses:
	default:
		s.end()
		t.Errorf("connect returned %v while ssh still ran, want it ended", err)
	}
}

func TestOneMachineAtATimeIsConnectedOnATerminal(t *testing.T) {
	for terminal, want := range map[bool]time.Duration{false: time.Second, true: 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := &Run{facts: *newWorld().facts, progress: func(string) {}}
			r.facts.Terminal = terminal
			r.dial = func(ctx context.Context, _, _ string) (connection, error) {
				return nil, nodeapi.Sleep(ctx, time.Second)
			}
			began := time.Now()
			if err := r.connect(t.Context()); err != nil || time.Since(began) != want {
				t.Errorf("with Terminal %t, three connections took %v, with error %v; want %v", terminal, time.Since(began), err, want)
			}
		})
	}
}
