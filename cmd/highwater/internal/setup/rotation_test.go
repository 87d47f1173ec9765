package setup

import (
	"crypto/x509"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/internal/testkit"
)

func newTwoNodes(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	_, err := Write(dir, []Node{{"n1", "a", defaultPort}, {"n2", "b", defaultPort}}, nil)
	testkit.Must(t, err)
	return dir
}

// update also checks that NodeFiles predicts what Apply writes.
func update(t *testing.T, dir string, r Request) map[string]Files {
	t.Helper()
	u, err := Plan(dir, r)
	testkit.Must(t, err)
	before, err := ReadNodes(dir)
	testkit.Must(t, err)
	testkit.Must(t, u.Apply())
	after, err := ReadNodes(dir)
	testkit.Must(t, err)
	for id, files := range after {
		if predicted := u.NodeFiles(id, before[id]); !reflect.DeepEqual(predicted, files) {
			t.Errorf("NodeFiles(%s) returned %q, but Apply wrote %q", id, predicted, files)
		}
	}
	return after
}

func TestRotationReplacesTheCAEvenIfEachStepIsKilled(t *testing.T) {
	for done := range 3 { // the CA's own files come first
		dir := newTwoNodes(t)
		old, err := certs.Read(filepath.Join(dir, certsDir, caFile))
		testkit.Must(t, err)
		testkit.Must(t, os.Remove(filepath.Join(dir, certsDir, caKeyFile))) // a rotation also replaces a lost key
		for _, step := range []struct {
			name                string
			trusted             int
			trustsOld, oldSigns bool
		}{{Trust, 2, true, true}, {Sign, 2, true, false}, {Finish, 1, false, false}, {Finish, 1, false, false}} {
			killed, err := Plan(dir, Request{RotateCA: step.name})
			testkit.Must(t, err)
			testkit.Must(t, writeAll(killed.files[:min(done, len(killed.files))], nil))
			files := update(t, dir, Request{RotateCA: step.name})["n2"]
			trusted, err := certs.Parse(caFile, files[caFile])
			testkit.Must(t, err)
			cert, err := certs.Parse("n2.crt", files["n2.crt"])
			testkit.Must(t, err)
			signs := func(ca *x509.Certificate) bool { return cert[0].CheckSignatureFrom(ca) == nil }
			trustsOld := slices.ContainsFunc(trusted, old[0].Equal)
			if len(trusted) != step.trusted || trustsOld != step.trustsOld || signs(old[0]) != step.oldSigns || !signs(trusted[0]) {
				t.Errorf("after %d files: got %d CAs, the old one trusted %t and signing %t, the first signing %t; want %+v",
					done, len(trusted), trustsOld, signs(old[0]), signs(trusted[0]), step)
			}
		}
		update(t, dir, Request{Renew: true}) // the new CA's key is in place
		if exists(filepath.Join(dir, certsDir, nextCADir)) {
			t.Errorf("after %d files: %s remains, want it deleted", done, nextCADir)
		}
	}
}

func TestRotationRefusesToSkipAStep(t *testing.T) {
	dir := newTwoNodes(t)
	for _, steps := range [][2]string{{Sign, Trust}, {Finish, Sign}} {
		if _, err := Plan(dir, Request{RotateCA: steps[0]}); err == nil || !strings.Contains(err.Error(), steps[1]+" must come first") {
			t.Errorf("Plan of %s returned %v, want it to ask for %s", steps[0], err, steps[1])
		}
		update(t, dir, Request{RotateCA: Trust})
	}
}

func TestNewNodeInheritsWhatAllOthersShare(t *testing.T) {
	dir := newTwoNodes(t)
	for id, files := range update(t, dir, Request{}) {
		added := Files{
			SettingsFile: append(files[SettingsFile], "GOMEMLIMIT='1 GiB'\r\nHIGHWATER_PPROF=true\nHIGHWATER_LEADER_PRIORITY="+id[1:]...),
			"own":        []byte(id), "issuers/ca.crt": []byte("shared"), ".hidden": nil,
		}
		for name, content := range added {
			path := filepath.Join(dir, id, name)
			testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
			testkit.Must(t, os.WriteFile(path, content, 0o600))
		}
	}
	files := update(t, dir, Request{Nodes: []Node{{"n3", "c", defaultPort}}, Inherit: true})["n3"]
	got := Variables(files[SettingsFile])
	if got["GOMEMLIMIT"] != "1 GiB" || got["HIGHWATER_PPROF"] != "true" || got["HIGHWATER_LEADER_PRIORITY"] != "" || got["HIGHWATER_NODE_ID"] != "n3" {
		t.Errorf("n3 has the settings %q, want its own and the two that are shared", got)
	}
	want := []string{caFile, SettingsFile, "issuers/ca.crt", authFile, "n3.crt", "n3.key"}
	if names := slices.Sorted(maps.Keys(files)); !slices.Equal(names, want) {
		t.Errorf("n3 has the files %q, want %q", names, want)
	}
}
