package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestApplyChecksItsFlagsAndDirectoryBeforeItConnects(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, "n1=a.invalid", "n2=b.invalid")
	before := filesBelow(t, d.dir)
	for _, c := range []struct {
		code int
		want string
		args []string
	}{
		{exitUsage, "must be one ID=HOST", []string{"n4"}},
		{exitUsage, "the host must be", []string{"n4=-oProxyCommand"}},
		{exitUsage, "--ssh: must be a command", []string{"--ssh", "ssh 'x"}},
		{exitUsage, "--remove: must be a node's ID", []string{"--remove", "../n1"}},
		{exitUsage, "--package: must be a file", []string{"--package", d.path("none.deb")}},
		{exitUsage, "--rotate-ca: must be trust", []string{"--rotate-ca", "all"}},
		{exitUsage, "--max-restarts: must be 0 or more", []string{"--max-restarts=-1"}},
		{exitUsage, "--wait: must be", []string{"--wait", "0s"}},
		{exitUsage, "--recover: is required with --lost", []string{"--lost", "n1"}},
		{exitUsage, "--recover: is required with --guard", []string{"--guard", "file:x"}},
		{exitUsage, "--recover: cannot be combined", []string{"--recover", "--new-cluster"}},
		{exitUsage, "--recover: cannot be combined", []string{"--recover", "--restart"}},
		{exitUsage, "--recover: cannot be combined", []string{"--recover", "--rotate-ca=trust"}},
		{exitUsage, "--from-backup: must be a file", []string{"--recover", "--from-backup", d.path("none")}},
		{exitUsage, "--without-backup: cannot be", []string{"--recover", "--without-backup", "--survivor=n1"}},
		{exitUsage, "--discard-data: requires", []string{"--recover", "--discard-data"}},
		{exitUsage, "--survivor: must not name n1", []string{"--recover", "--survivor=n1", "--lost=n1"}},
		{exitUsage, "--token-floor: must be auto or", []string{"--recover", "--token-floor=x"}},
		{exitUsage, "only once", []string{"--recover", "--sequence=a=1", "--sequence=a=2"}},
		{exitFailed, "has no node n9", []string{"--start", "n9"}},
		{exitFailed, "trust must come first", []string{"--rotate-ca", "sign"}},
		{exitFailed, "must not share a port", []string{"n3=a.invalid"}},
		{exitFailed, "nodes that share a machine", []string{"n3=c.invalid", "n4=c.invalid:9000"}},
	} {
		expect(t, c.code, c.want, append([]string{"apply", "--yes", "--ssh=no-such-ssh", "--dir", d.dir}, c.args...)...)
	}
	if !maps.Equal(before, filesBelow(t, d.dir)) {
		t.Error("a refused apply changed the directory")
	}
	expect(t, exitFailed, "contains no node's directory", "apply", "--dir", d.path("none"))
	must(t, os.WriteFile(d.path("applied.json"), []byte(`{"version":2}`), 0o600))
	expect(t, exitFailed, "newer release", "apply", "--ssh=no-such-ssh", "--dir", d.dir)
	must(t, os.RemoveAll(d.path("n2")))
	expect(t, exitFailed, "--forget n2 to highwater init --update", "apply", "--ssh=no-such-ssh", "--dir", d.dir)
}

func TestApplyWritesNothingWithoutConfirmation(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, "n1="+testkit.FreeAddr(t))
	d.addKey("app")
	before := filesBelow(t, d.dir)
	apply := []string{"apply", "--ssh=no-such-ssh", "--dir", d.dir, "--rotate-ca=trust"}
	expect(t, exitFailed, "without a terminal, add --yes", apply...)
	expect(t, exitFailed, `"not_done":["n1 cannot be used`, append(apply, "--dry-run", "--json")...)
	if !maps.Equal(before, filesBelow(t, d.dir)) {
		t.Error("apply changed the directory, want nothing written")
	}
	expect(t, exitFailed, `"applied":true,"directory_changed":true`, append(apply, "--yes", "--json")...)
	d.wantText("n1/keys", `"app"`)
}

func TestInitNamesApplyAsTheNextStep(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	printed := expect(t, exitDone, "highwater apply --dir "+dir+" --new-cluster", "init", "--dir", dir, "n1=a")
	if want := "Once it serves, run highwater init --dir " + dir + " --update"; !strings.Contains(printed, want) {
		t.Errorf("init printed\n%s\nwant %q", printed, want)
	}
}

func TestHasDataPrintsWhatApplyExpects(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, want := range []string{"false\n", "true\n"} {
		if got := expect(t, exitDone, "", "has-data", "--", dir); got != want {
			t.Errorf("has-data printed %q, want %q", got, want)
		}
		must(t, os.WriteFile(filepath.Join(dir, "unknown"), nil, 0o600))
	}
}

func TestApplyTakesItsCommandFromTheEnvironmentAndNeverFromTheDirectory(t *testing.T) {
	testkit.Requires(t, "echo")
	d := newClusterDir(t, "n1="+testkit.FreeAddr(t))
	operator, err := os.ReadFile(d.path("operator.env"))
	must(t, err)
	must(t, os.WriteFile(d.path("operator.env"), append(operator, "export HIGHWATER_SSH='echo directory'\n"...), 0o600))
	apply := []string{"apply", "--dry-run", "--dir", d.dir}
	t.Setenv("HIGHWATER_SSH", `echo "the environment"`)
	t.Setenv("HIGHWATER_SUDO", "true")
	expect(t, exitFailed, "printed: the environment 127.0.0.1 sudo -n bash", apply...)
	expect(t, exitFailed, "printed: flag 127.0.0.1 bash", append(apply, "--ssh=echo flag", "--sudo=false")...)

	must(t, os.Unsetenv("HIGHWATER_SSH"))
	t.Setenv("PATH", t.TempDir())
	expect(t, exitFailed, `"ssh": executable file not found`, apply...)
}

func TestCheckSettingsPrintsWhatApplyExpects(t *testing.T) {
	t.Setenv("HIGHWATER_NODE_ID", "n1")
	t.Setenv("HIGHWATER_DATA_DIR", t.TempDir())
	t.Setenv("HIGHWATER_INITIAL_CLUSTER", "n1=127.0.0.1:8401")
	expect(t, exitDone, `{"problem":"","unknown":[`, "check-settings")
	t.Setenv("HIGHWATER_RAFT_TIMOUT", "1s")
	expect(t, exitDone, `"HIGHWATER_RAFT_TIMOUT"`, "check-settings")
	for _, value := range []string{"soon", "1ms"} {
		t.Setenv("HIGHWATER_RAFT_TIMEOUT", value)
		expect(t, exitDone, `--raft-timeout: `, "check-settings")
	}
}

func TestPlanMayShowTheSettingsOfServeButNoKey(t *testing.T) {
	t.Parallel()
	got := serveSettings(newParser(t.Context(), new(streams)).Model)
	if !slices.Contains(got, "HIGHWATER_RAFT_TIMEOUT") || slices.Contains(got, "HIGHWATER_API_KEY") {
		t.Errorf("serveSettings returned %q, want HIGHWATER_RAFT_TIMEOUT, and no HIGHWATER_API_KEY", got)
	}
}
