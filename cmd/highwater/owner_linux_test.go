package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestDeniedDataDirectoryNamesBothUsers(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, "install")
	if os.Geteuid() != 0 {
		t.Skip("requires root, to run as another user")
	}
	parent, err := os.MkdirTemp("", "owner") // other users cannot enter t.TempDir
	must(t, err)
	defer os.RemoveAll(parent)
	must(t, os.Chmod(parent, 0o755))
	program, private := filepath.Join(parent, "highwater"), filepath.Join(parent, "private")
	must(t, exec.Command("install", command(t), program).Run())
	must(t, os.Mkdir(private, 0o700))
	peers := testkit.FreeAddr(t)
	serve := []string{
		"serve", "--node-id=n1", "--http-addr", testkit.FreeAddr(t), "--cluster-addr", peers, "--initial-cluster=n1=" + peers, "--data-dir",
	}
	for _, c := range []struct {
		args      []string
		dir, want string
	}{
		{serve, parent, parent + " belongs to user 0 (root) and has mode 0755; change"},
		{[]string{"dev", "--nodes=1", "--port=0", "--data-dir"}, parent, parent + " belongs to user 0 (root) and has mode 0755; change"},
		{serve, parent + "/a/b", parent + " belongs to user 0 (root) and has mode 0755; create"},
		{[]string{"recover", "--node-id=n1", "--data-dir"}, private, private + " belongs to user 0 (root) and has mode 0700"},
	} {
		cmd := exec.CommandContext(t.Context(), program, append(c.args, c.dir)...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65532, Gid: 65532}}
		got, err := cmd.CombinedOutput()
		if want := "hint: this process runs as user 65532, but " + c.want; err == nil || !strings.Contains(string(got), want) {
			t.Errorf("%s: %v, want a failure with %q in:\n%s", cmd, err, want, got)
		}
	}
}

func TestServeCheckFindsEachFileOfAnotherUser(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, "install")
	if os.Geteuid() != 0 {
		t.Skip("requires root, to run as another user")
	}
	const user = 65532
	parent := t.TempDir()
	must(t, os.Chmod(filepath.Dir(parent), 0o755))
	program, dir := filepath.Join(parent, "highwater"), filepath.Join(parent, "data")
	must(t, exec.Command("install", command(t), program).Run())
	files := []string{"stable.db", "log-end", "wal/wal-meta.db", "wal/1.wal", "snapshots/1/state.bin"}
	for _, name := range files {
		must(t, exec.Command("install", "-D", "-m", "600", os.DevNull, filepath.Join(dir, name)).Run())
	}
	must(t, exec.Command("chown", "-R", strconv.Itoa(user), parent).Run())
	must(t, os.Mkdir(filepath.Join(dir, "wal/lost+found"), 0o700))
	check := func() ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), program, "serve", "--check", "--node-id=n1", "--log-store=wal", "--data-dir", dir)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
		return cmd.CombinedOutput()
	}
	if got, err := check(); err != nil {
		t.Fatalf("serve --check on the user's own files: %v, want success:\n%s", err, got)
	}
	for _, name := range files {
		path := filepath.Join(dir, name)
		must(t, os.Chown(path, 0, 0))
		if got, err := check(); err == nil || !strings.Contains(string(got), path+": permission denied") {
			t.Errorf("serve --check with root's %s: %v, want a failure that names it in:\n%s", name, err, got)
		}
		must(t, os.Chown(path, user, user))
	}
}

func TestColleaguesTakeTurnsToUpdateTheirGroupsDirectory(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, "install")
	if os.Geteuid() != 0 {
		t.Skip("requires root, to run as another user")
	}
	d, program := newClusterDir(t, onLoopback(t, 1)), filepath.Join(t.TempDir(), "highwater")
	testkit.Run(t, exec.Command("sh", "-ec", `install "$0" "$1"; cd "$2"; chmod 755 ..; rm .init.lock
		chown -R 65531:65530 .; chmod -R g=u,o=rX .; chmod 770 .`, command(t), program, d.dir))
	for _, user := range []uint32{65531, 65532, 65531} {
		cmd := exec.Command(program, "init", "--dir", d.dir, "--update", "--renew")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user, Groups: []uint32{65530}}}
		testkit.Run(t, cmd)
		if got := strings.TrimSpace(testkit.Run(t, exec.Command("stat", "-c", "%g %a", d.path("n1/n1.key")))); got != "65530 660" {
			t.Fatalf("after an update by user %d, the TLS key has the group and mode %s, want 65530 660", user, got)
		}
	}
}
