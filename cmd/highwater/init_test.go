package main

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// filesBelow returns the contents of all files, by their relative paths.
func filesBelow(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, path))
		files[path] = string(content)
		return err
	}))
	return files
}

func wantHosts(t *testing.T, dir, id string, want ...string) {
	t.Helper()
	chain, err := certs.Read(filepath.Join(dir, id, id+".crt"))
	must(t, err)
	if got := certs.Hosts(chain[0]); !slices.Equal(got, want) {
		t.Errorf("the certificate of %s is for %q, want %q", id, got, want)
	}
}

func TestInitRefusesBadNodesBeforeItWritesAnything(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "cluster")
	for want, arguments := range map[string][]string{
		"must be one ID=HOST":   {"n2", "n2=https://b", "n2=b,n3=c"},
		"the ID":                {"=b", "../n2=b", "keys=b", "CA=b"},
		"the ID must be unique": {"n1=a", "N1=b"},
		"must not share a port": {"n2=A.", "n2=a:8401", "n2=a:8399"},
		"the port must be":      {"n2=b:", "n2=b:0", "n2=b:65535"},
		"the host must be":      {"n2=", "n2=10.0.0.256", "n2=0.0.0.0", "n2=::", "n2=*.b", "n2=$(b)", "n2=fe80::1%lo", "--name=b:1"},
		"on loopback":           {"n2=localhost"},
	} {
		for _, argument := range arguments {
			expect(t, exitUsage, want, "init", "--dir", dir, "n1=a", argument)
			if pathExists(dir) {
				t.Fatalf("init with %s created its directory, want nothing written", argument)
			}
		}
	}
}

func TestInitKeepsSecretsPrivateAndOffTheNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	printed := expect(t, exitDone, "'root@[fd00::2]:/etc/highwater/'", "init", "--dir", dir, "n1=a", "n2=fd00::2")
	files := filesBelow(t, dir)
	operatorKey := regexp.MustCompile(`API_KEY=(\S+)`).FindStringSubmatch(files["operator.env"])[1]
	for path, content := range files {
		info, err := os.Stat(filepath.Join(dir, path))
		must(t, err)
		if !strings.HasSuffix(path, ".crt") && info.Mode() != 0o600 {
			t.Errorf("%s has mode %v, want 0600", path, info.Mode())
		}
		for _, secret := range []string{operatorKey, files["certs/ca.key"]} {
			if strings.HasPrefix(path, "n") && strings.Contains(content+printed, secret) {
				t.Errorf("%s or the output has the operator's API key or the CA's key", path)
			}
		}
	}
}

func TestInitAddsANodeAndChangesNoFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	expect(t, exitDone, `"new_cluster":true`, "init", "--dir", dir, "n1=a", "n2=b", "--name=all.example", "--json")
	line, _ := authLine(t, "--name=app", "--right=lease:*")
	must(t, os.WriteFile(filepath.Join(dir, "keys"), []byte(filesBelow(t, dir)["keys"]+line), 0o600))
	before := filesBelow(t, dir)
	expect(t, exitUsage, "already has n1=a:8400", "init", "--dir", dir, "n3=c", "n1=d")
	expect(t, exitUsage, "must not share a port", "init", "--dir", dir, "n3=b")
	expect(t, exitDone, "certificates lack other.example", "init", "--dir", dir, "n1=a", "--name=other.example")
	expect(t, exitDone, "auth file has changed since", "init", "--dir", dir, "n1=a", "n3=c")

	after := filesBelow(t, dir)
	const joins = "HIGHWATER_INITIAL_CLUSTER=n1=a:8401,n2=b:8401,n3=c:8401\nHIGHWATER_JOIN=https://a:8400,https://b:8400,https://c:8400\n"
	if !strings.Contains(after["n3/highwater.env"], joins) || after["n3/keys"] != before["keys"] {
		t.Errorf("n3 has\n%s%s\nwant the current auth file and\n%s", after["n3/highwater.env"], after["n3/keys"], joins)
	}
	wantHosts(t, dir, "n3", "c", "all.example")
	maps.DeleteFunc(after, func(path, _ string) bool { return strings.HasPrefix(path, "n3/") })
	if !maps.Equal(before, after) {
		t.Error("adding n3 changed files outside its directory")
	}
}

func TestInitDoesNotReplaceWhatIsMissing(t *testing.T) {
	t.Parallel()
	for missing, want := range map[string]string{"n1": "already exists", "certs/ca.key": "the cluster's CA", "keys": "auth-file"} {
		dir := t.TempDir()
		expect(t, exitDone, "", "init", "--dir", dir, "n1=a")
		must(t, os.RemoveAll(filepath.Join(dir, missing)))
		before := filesBelow(t, dir)
		expect(t, exitFailed, want, "init", "--dir", dir, "n2=b")
		if !maps.Equal(before, filesBelow(t, dir)) {
			t.Errorf("without %s, init changed the directory", missing)
		}
	}
}

func TestInitWarnsOfWhatItDoesNotUpdate(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, "n1=a", "n2=b")
	if printed := d.unchanged(exitDone, "", "n2=b", "n1=a"); strings.Contains(printed, "warning") {
		t.Errorf("a repeated init printed a warning, want none:\n%s", printed)
	}
	d.unchanged(exitDone, "member list, n1=a:8401,n2=b:8401", "n1=a")
	d.addKey("app")
	d.unchanged(exitDone, "outdated: "+d.path("n1/keys"), "n1=a", "n2=b")
	must(t, os.RemoveAll(d.path("n2")))
	d.init(exitDone, "member list, n1=a:8401,n2=b:8401", "n2=c")
}

func TestInitNoticesAClusterAroundItsDirectory(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, "n1=a")
	for _, inner := range []string{d.path("cluster"), d.path("n1/cluster")} {
		expect(t, exitFailed, "second CA", "init", "--dir", inner, "n2=b")
		if pathExists(inner) {
			t.Errorf("init created %s, want nothing written", inner)
		}
	}
	expect(t, exitDone, "second CA", "init", "--dir", d.path("staging"), "n1=b")
}

func TestNewClusterNeedsAnEmptyDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{".git", "lost+found", "node.go"} {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	before := modified(t, dir)
	expect(t, exitFailed, `has "node.go"`, "init", "--dir", dir, "n1=127.0.0.1:1")
	if after := modified(t, dir); len(after) != len(before) {
		t.Errorf("the refused init has left %v, want only %v", after, before)
	}
	must(t, os.Remove(filepath.Join(dir, "node.go")))
	expect(t, exitDone, "", "init", "--dir", dir, "n1=127.0.0.1:1")
	must(t, os.WriteFile(filepath.Join(dir, "NOTES"), nil, 0o600))
	expect(t, exitDone, "", "init", "--dir", dir, "n2=127.0.0.1:3")
}

func TestNewNodeReplacesWhatTheOthersReplace(t *testing.T) {
	t.Parallel()
	dir, old := t.TempDir(), strings.Repeat("a", 32)
	expect(t, exitDone, "", "init", "--dir", dir, "n1=127.0.0.1:1")
	_, err := setup.MarkReplaced(dir, []string{old})
	must(t, err)
	expect(t, exitDone, "", "init", "--dir", dir, "n2=127.0.0.1:3")
	settings, err := os.ReadFile(filepath.Join(dir, "n2", setup.SettingsFile))
	if got := setup.Replaced(settings); err != nil || len(got) != 1 || got[0] != old {
		t.Errorf("the new node replaces %q (%v), want %s", got, err, old)
	}
}
