//go:build linux

package apply

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
)

// bench runs the scripts that need no systemd, as remote/session.sh does, but below a temporary directory.
type bench struct {
	t    *testing.T
	root string
	// commands are shell functions that stand for programs.
	commands string
}

func newBench(t *testing.T) *bench {
	t.Parallel()
	b := &bench{t: t, root: t.TempDir(), commands: "highwater() { false; }"}
	b.write(map[string]string{"tmp/highwater-apply.own/": "", "cache/": "", "etc/": "", "lock": ""})
	return b
}

func (b *bench) path(name string) string { return filepath.Join(b.root, name) }

// write creates a directory for a name that ends with a slash.
func (b *bench) write(files map[string]string) {
	for name, content := range files {
		testkit.Must(b.t, os.MkdirAll(filepath.Dir(b.root+"/"+name), 0o700))
		if !strings.HasSuffix(name, "/") {
			testkit.Must(b.t, os.WriteFile(b.path(name), []byte(content), 0o600))
		}
	}
}

// want compares the contents of the files that match a pattern.
func (b *bench) want(pattern, want string) {
	b.t.Helper()
	paths, err := filepath.Glob(b.path(pattern))
	testkit.Must(b.t, err)
	var got []byte
	for _, path := range paths {
		content, _ := os.ReadFile(path) // a directory has none
		got = append(got, content...)
	}
	if string(got) != want {
		b.t.Errorf("%s has %q, want %q", pattern, got, want)
	}
}

func (b *bench) run(name string, input []byte, args ...string) (output string, code int) {
	prelude := "node_user() { id -un; }; exec 9>> \"$LOCK\"; " + b.commands + "\n"
	cmd := exec.Command("bash", append([]string{"-euo", "pipefail", "-c", prelude + string(script(name)), name}, args...)...)
	cmd.Dir, cmd.Stdin = b.root, bytes.NewReader(input)
	cmd.Env = append(os.Environ(), "CONF="+b.path("etc"), "LOCK="+b.path("lock"),
		"WORK="+b.path("tmp/highwater-apply.own"), "PACKAGE="+b.path("cache/highwater-apply.own"))
	printed, _ := cmd.CombinedOutput()
	return strings.TrimSpace(string(printed)), cmd.ProcessState.ExitCode()
}

func (b *bench) wantResult(want string, wantCode int, name string, input []byte, args ...string) {
	b.t.Helper()
	if got, code := b.run(name, input, args...); !strings.Contains(got, want) || want == "" && got != "" || code != wantCode {
		b.t.Errorf("%s.sh %q printed %q and exited with %d, want %q and %d", name, args, got, code, want, wantCode)
	}
}

func TestLockScriptAdmitsOneRunAndDeletesLeftovers(t *testing.T) {
	b := newBench(t)
	b.commands = `flock() { command flock "${@/#5/0}"; }` // without its patience
	b.write(map[string]string{"lock": "first", "tmp/highwater-apply.old/in": "key", "cache/highwater-apply.old/in": "key", "etc/.new/in": "key"})
	held, err := os.Open(b.path("lock"))
	testkit.Must(t, err)
	testkit.Must(t, syscall.Flock(int(held.Fd()), syscall.LOCK_EX))
	b.wantResult("first", exitLocked, "lock", nil, "second")
	b.want("*/*/in", "keykeykey")

	testkit.Must(t, syscall.Flock(int(held.Fd()), syscall.LOCK_UN))
	held.Close()
	b.wantResult("", 0, "lock", nil, "second")
	b.want("lock", "second\n")
	b.want("*/*/in", "")
}

func TestHasDataScriptIsCertainBeforeItCallsADirectoryEmpty(t *testing.T) {
	b := newBench(t)
	b.write(map[string]string{"empty/lost+found/old": "x", "waiting/log-end": "", "waiting/stable.db": "x", "member/log-end": "x", "old/wal/": ""})
	for dirs, want := range map[string]string{
		"missing empty waiting": "false", "member": "true", "old": "true", "empty member missing": "true",
	} {
		b.wantResult(want, 0, "has-data", nil, strings.Fields(dirs)...)
	}
	b.commands = "highwater() { echo true; }"
	b.wantResult("true", 0, "has-data", nil, "empty")
}

func TestCopyScriptKeepsAFileThatWasEditedMeanwhile(t *testing.T) {
	b := newBench(t)
	b.commands = "setpriv() { true; }"
	b.write(map[string]string{"etc/keys": "edited"})
	files := archive(setup.Files{authFile: []byte("new"), "sub/file": []byte("more"), ".during": []byte("during"), ".after": []byte("after")})
	b.wantResult("was edited", 1, "copy", files, authFile, sha256Of([]byte("old")))
	b.want("etc/*", "edited")
	b.wantResult("", 0, "copy", files, authFile, sha256Of([]byte("edited")))
	b.want("etc/*", "afternew")
	b.want("etc/*/*", "more")

	b.wantResult("", 0, "lineage", []byte("record"))
	b.want("etc/"+machineLineageFile+"*", "record")
}

func TestDataScriptDeletesNothingAndAlwaysPauses(t *testing.T) {
	b := newBench(t)
	for _, content := range []string{"x", "x"} {
		b.write(map[string]string{"data/log-end": content, "data/.hidden": content})
		b.wantResult("lost+found/highwater-", 0, "data", nil, "set-aside", "data")
	}
	b.wantResult("", 0, "data", nil, "set-aside", "data")
	b.wantResult("", 0, "data", nil, "set-aside", "missing")
	b.want("data/*", "")
	b.want("data/lost+found/*/*", "xxxx")

	b.commands = `highwater() { echo "$@"; }`
	b.wantResult("--dry-run", 0, "data", nil, "read", "data")
	b.wantResult("--pause", 0, "data", nil, "recover", "data")
	b.wantResult("--pause", 0, "data", nil, "restore", "new")

	// The installed binary can be of any release, so the package's reads the data.
	b.write(map[string]string{"cache/highwater-apply.own/usr/bin/": ""})
	testkit.Must(t, os.Symlink("/bin/echo", b.path("cache/highwater-apply.own/usr/bin/highwater")))
	b.commands = "highwater() { false; }"
	b.wantResult("--dry-run", 0, "data", nil, "read", "data")
}

func TestServiceScriptStartsNoNodeThatSomeoneHasStopped(t *testing.T) {
	b := newBench(t)
	for _, c := range []struct{ state, action, want string }{
		{"inactive", "start", "enable --quiet --now highwater"},
		{"active", "stop", "stop highwater"},
		{"active", "enable", "enable --quiet highwater"},
		{"active", "disable", "disable --quiet highwater"},
		{"inactive", "restart", "try-restart highwater"},
		{"activating", "expect-running", ""},
	} {
		b.commands = `systemctl() { case $1 in show) echo ` + c.state + ` ;; is-enabled) ;; *) echo "$@" ;; esac; }`
		b.wantResult(c.want, 0, "service", nil, c.action)
	}
	b.commands = "systemctl() { echo inactive; }"
	b.wantResult("someone has stopped it", 1, "service", nil, "expect-running")
}

func TestUnmountedScriptNamesAMountThatIsMissing(t *testing.T) {
	b := newBench(t)
	b.write(map[string]string{"disk/": ""})
	testkit.Must(t, os.Symlink("disk", b.path("link")))
	for _, c := range []struct{ inFstab, hasUnit, mounted, dir, want string }{
		{inFstab: "disk", dir: "disk/data/n1", want: "/disk"},
		{inFstab: "disk", dir: "link/data", want: "/disk"},
		{hasUnit: "disk", dir: "disk", want: "/disk"},
		{inFstab: "disk", hasUnit: "disk", mounted: "disk", dir: "disk/data"},
		{inFstab: "disk", dir: "disk2"},
	} {
		b.commands = `systemd-escape() { echo "$3"; }; systemctl() { [ "$6" != "$PWD/` + c.hasUnit + `" ] || echo loaded; }
			findmnt() { [ "$1 $3" = "--fstab $PWD/` + c.inFstab + `" ] || [ "$2" = "$PWD/` + c.mounted + `" ]; }`
		b.wantResult(c.want, 0, "unmounted", nil, c.dir)
	}
}
