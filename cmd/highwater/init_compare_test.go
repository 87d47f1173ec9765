package main

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
)

// startWithOldCopy runs the node of d, and returns a copy of that directory too.
func startWithOldCopy(t *testing.T) (d, old clusterDir) {
	binary := command(t)
	d, old = newClusterDir(t, onLoopback(t, 1)), clusterDir{t, t.TempDir()}
	with := func(settings, args string) *exec.Cmd {
		return exec.Command("sh", "-ac", `eval "$1"; exec "$0" `+args, binary,
			strings.ReplaceAll(d.read(settings), setup.InstallDir, d.path("n1")))
	}
	testkit.Start(t, with("n1/highwater.env", "serve --audit-log=- --data-dir "+t.TempDir()))
	testkit.Run(t, with("operator.env", "health --wait 1m"))
	d.update("No node needs a restart")
	d.wantText("n1/highwater.env", formedLine)
	must(t, os.CopyFS(old.dir, os.DirFS(d.dir)))
	return d, old
}

// tryUpdate is for an update whose result depends on whether the node has reloaded its files yet.
func (d clusterDir) tryUpdate() (code int, printed string) {
	d.requireLoopback()
	return runLine(d.t, "init", "--dir", d.dir, "--update")
}

const formedLine = setup.FormedSetting + "=true\n"

func TestUpdateSaysFormedOnlyOnceTheClusterHasExisted(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1), onLoopback(t, 2))
	d.unchanged(exitDone, "Nothing changed", "--update")
	must(t, os.WriteFile(d.path("applied.json"), []byte(`{"version":1,"formed":true}`), 0o600))
	d.update(setup.FormedSetting)

	must(t, os.Remove(d.path("applied.json")))
	d.update("n3", onLoopback(t, 3))
	d.init(exitDone, "n4", onLoopback(t, 4))
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		d.wantText(id+"/highwater.env", formedLine)
	}
}

func TestUpdateWarnsOfAnOldCopyAboveTheCopyCommand(t *testing.T) {
	t.Parallel()
	d, old := startWithOldCopy(t)
	d.addKey("newer")
	if printed := d.init(exitDone, "added newer", "--update"); strings.Contains(printed, "warning") {
		t.Errorf("adding a key to the current directory printed a warning, want none:\n%s", printed)
	}
	testkit.Until(t, "the node has the newer key", func() bool {
		_, printed := d.tryUpdate()
		return strings.Contains(printed, "is up to date")
	})
	u, err := setup.Plan(d.dir, setup.Request{})
	must(t, err)
	beforeReload := survey.View{Endpoint: u.Access.Endpoints[0], Cluster: &wire.Cluster{KeysDigest: "old"}}
	if got := setup.CompareSettled(t.Context(), u, nil, []survey.View{beforeReload}); got.Differences != nil {
		t.Errorf("compareSettled found %q, want no difference once the node has reloaded its keys", got.Differences)
	}

	old.addKey("other")
	want := regexp.MustCompile(`warning: .*\n  n1 has other API keys\n.*not been copied.*outdated.*\n.*\n\nCopy .*\n  scp `)
	if printed := old.init(exitFailed, "added other", "--update"); !want.MatchString(printed) {
		t.Errorf("the old copy's update printed\n%s\nwant a match of %s", printed, want)
	}
	old.unchanged(exitFailed, "Nothing changed in", "--update")
	old.unchanged(exitFailed, `"warnings":["the running nodes differ`, "--update", "--json")
}

func TestUpdateWarnsOfANameThatTheCopyWouldRemove(t *testing.T) {
	t.Parallel()
	d, old := startWithOldCopy(t)
	addName := func(d clusterDir) {
		t.Helper()
		if printed := d.init(exitDone, "issued for", "--update", "--name=new.localhost"); strings.Contains(printed, "differ") {
			t.Errorf("the update that adds the name printed\n%s\nwant no difference", printed)
		}
	}
	addName(d)
	testkit.Until(t, "the old copy's update warns of the name", func() bool {
		code, printed := old.tryUpdate()
		return code == exitFailed && strings.Contains(printed, "n1 has a certificate for new.localhost, which")
	})
	d.unchanged(exitDone, "is up to date", "--update")
	old.edit("n1/highwater.env", `HIGHWATER_TLS_CERT=.*n1.crt`, "${0}.public")
	old.unchanged(exitDone, "is up to date", "--update")
	old.edit("n1/highwater.env", `\.public`, "")
	addName(old)
}

func TestUpdateWithAComputedCAIgnoresAnotherClustersShell(t *testing.T) {
	t.Parallel()
	d, old := startWithOldCopy(t)
	other := newClusterDir(t, onLoopback(t, 1))
	update := func(shellCA, want string) {
		t.Helper()
		cmd := exec.Command(command(t), "init", "--update", "--dir", old.dir)
		cmd.Env = append(os.Environ(), "HIGHWATER_TLS_CA="+shellCA)
		if printed, err := cmd.CombinedOutput(); (err == nil) != (want == "is up to date") || !strings.Contains(string(printed), want) {
			t.Errorf("with %s in the shell, the update returned %v and printed\n%s\nwant %q", shellCA, err, printed, want)
		}
	}
	old.update("was world-readable")
	old.edit("operator.env", `TLS_CA=.*`, "TLS_CA=$$PWD/certs/ca.crt")
	update(other.path("certs/ca.crt"), "is up to date")
	update(other.path("n1/ca.crt"), "is up to date")

	// The directory now has another CA than the node, as after a rotation, whichever file verifies the node.
	for _, name := range []string{"certs/ca.crt", "n1/ca.crt", "n1/n1.crt", "n1/n1.key"} {
		must(t, os.WriteFile(old.path(name), []byte(other.read(name)), 0o600))
	}
	update(d.path("certs/ca.crt"), "from another CA")
	update(d.path("n1/ca.crt"), "from another CA")
	old.edit("operator.env", `TLS_CA=.*`, "TLS_CA="+d.path("n1/ca.crt"))
	update("", "from another CA")

	// The copy does not replace a certificate in another file.
	old.edit("n1/highwater.env", `HIGHWATER_TLS_CERT=.*n1.crt`, "${0}.public")
	update("", "is up to date")
}

func TestUpdateSaysThatItCouldNotCompare(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1))
	printed := d.unchanged(exitDone, "could not compare any node", "--update")
	if found := regexp.MustCompile(`warning|up to date|no-leader`).FindString(printed); found != "" {
		t.Errorf("before the first start, the update printed\n%s\nwant no %q", printed, found)
	}
	d.unchanged(exitDone, `"not_compared":["n1 at `, "--update", "--json")
	d.edit("operator.env", `\z`, "export HIGHWATER_TLS_CERT=missing\n")
	d.unchanged(exitDone, "HIGHWATER_TLS_KEY: is missing", "--update")
}
