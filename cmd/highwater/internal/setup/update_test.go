package setup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// A kill leaves the first few files renamed, and the others under their hidden names.
func TestUpdateCanBeRepeatedAfterEachFile(t *testing.T) {
	node := func(id, host string) Node { return Node{id, host, defaultPort} }
	request := Request{Nodes: []Node{node("n1", "moved"), node("n4", "d")}, Forget: []string{"n3"}, Names: []string{"new"}}
	for done, total := 0, 0; done <= total; done++ {
		dir := t.TempDir()
		plan := func() *Update {
			u, err := Plan(dir, request)
			if err != nil {
				t.Fatalf("Plan after %d files: %v", done, err)
			}
			return u
		}
		_, err := Write(dir, []Node{node("n1", "a"), node("n2", "b"), node("n3", "c")}, []string{"all"})
		testkit.Must(t, err)
		testkit.Must(t, os.Truncate(filepath.Join(dir, authFile), 0))
		killed := plan()
		total = len(killed.files)
		testkit.Must(t, writeAll(killed.files[:done], nil))
		for _, f := range killed.files[done:] {
			testkit.Must(t, f.createAt(stagingPath(f.path)))
		}
		testkit.Must(t, plan().Apply())

		u := plan()
		left, _ := filepath.Glob(filepath.Join(dir, "*", ".*"))
		if keys := keyLines(u.keys.text); u.Changes != nil || left != nil || len(keys) != 2 {
			t.Errorf("after %d files: changes %v, leftovers %q and %d keys; want none, none and 2", done, u.Changes, left, len(keys))
		}
		for _, m := range u.c.members {
			got := slices.Concat(m.hosts, m.settings.list("INITIAL_CLUSTER"), m.settings.list("JOIN"))
			want := m.Host + " all new n1=moved:8401 n2=b:8401 n4=d:8401 https://moved:8400 https://b:8400 https://d:8400"
			if strings.Join(got, " ") != want {
				t.Errorf("after %d files, %s has %s, want %s", done, m.ID, got, want)
			}
		}
	}
}

func TestNodeCannotMoveToTheMachineOfAnother(t *testing.T) {
	dir := t.TempDir()
	_, err := Write(dir, []Node{{"n1", "a", defaultPort}, {"n2", "b", defaultPort}}, nil)
	testkit.Must(t, err)
	_, err = Plan(dir, Request{Nodes: []Node{{"n1", "b", 9000}}})
	if err == nil || !strings.Contains(err.Error(), "share a machine") {
		t.Errorf("Plan returned %v, want a refusal to share a machine", err)
	}
}

func FuzzSettingAVariableKeepsTheOthers(f *testing.F) {
	for _, seed := range []string{"HIGHWATER_A=1", "export HIGHWATER_A = 'a b' # it's\nHIGHWATER_B=\"c,\\\nd\"\n", "HIGHWATER_A=\\\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		before, after := newEnvFile("", text+"\n"), newEnvFile("", text+"\n")
		if before.check() != nil {
			return
		}
		const value = "it's [::1] #1"
		after.set("B", value)
		if after.get("B") != value || after.get("A") != before.get("A") {
			t.Errorf("setting B in %q gives %q, want only B changed", before.text, after.text)
		}
	})
}

func TestUnreadableNodeIsNotCalledMissing(t *testing.T) {
	dir := t.TempDir()
	_, err := Write(dir, []Node{{"n1", "a", defaultPort}, {"n2", "b", defaultPort}}, nil)
	testkit.Must(t, err)
	// Unlike a mode, a loop of links also stops root.
	testkit.Must(t, os.RemoveAll(filepath.Join(dir, "n2")))
	testkit.Must(t, os.Symlink("n2", filepath.Join(dir, "n2")))
	const want = "cannot read the directory of n2"
	if _, err := Plan(dir, Request{}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Plan returned %v, want %q", err, want)
	}
}
