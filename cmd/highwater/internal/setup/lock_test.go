package setup

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/testkit"
)

// withoutKeys returns a cluster's directory whose next update rewrites the auth file and all settings.
func withoutKeys(t *testing.T) string {
	dir := t.TempDir()
	_, err := Write(dir, []Node{{"n1", "a", defaultPort}}, nil)
	testkit.Must(t, err)
	testkit.Must(t, os.Truncate(filepath.Join(dir, authFile), 0))
	return dir
}

func planRenewal(t *testing.T, dir string) *Update {
	t.Helper()
	u, err := Plan(dir, Request{Renew: true})
	testkit.Must(t, err)
	return u
}

func TestUpdateKeepsEditsMadeSinceItsPlan(t *testing.T) {
	for _, name := range []string{"keys", "operator.env", "certs/ca.crt", "n1/highwater.env", "n1/n1.crt", "n2/highwater.env"} {
		dir := withoutKeys(t)
		u, path := planRenewal(t, dir), filepath.Join(dir, name)
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, []byte("# edited"), 0o600))
		err := u.Apply()
		if got, _ := os.ReadFile(path); string(got) != "# edited" || err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("after an edit of %s, Apply returned %v and left %.20q; want an error and the edit", name, err, got)
		}
	}
}

func TestOnlyOneOfSimultaneousUpdatesWrites(t *testing.T) {
	for range 5 {
		dir := withoutKeys(t)
		var errs [2]error
		var writers sync.WaitGroup
		for i, u := range []*Update{planRenewal(t, dir), planRenewal(t, dir)} {
			writers.Go(func() { errs[i] = u.Apply() })
		}
		writers.Wait()
		next, err := Plan(dir, Request{})
		testkit.Must(t, err)
		if (errs[0] == nil) == (errs[1] == nil) || next.Changes != nil {
			t.Fatalf("the updates returned %v and left %v to do, want one error and nothing", errs, next.Changes)
		}
	}
}

func TestKeyAddedWhileAnUpdateWritesIsKept(t *testing.T) {
	dir := withoutKeys(t)
	u, path, done := planRenewal(t, dir), filepath.Join(dir, authFile), make(chan error, 1)
	key, line, err := auth.New("late", []string{"read:*"})
	testkit.Must(t, err)
	go func() { done <- u.Apply() }()
	for renamed := false; !renamed && len(done) == 0; { // a pause could miss all the renames
		got, _ := os.ReadFile(u.files[0].path)
		renamed = string(got) == u.files[0].content
	}
	testkit.Must(t, AddKey(path, line))
	testkit.Must(t, <-done)
	keys, err := readKeys(path)
	testkit.Must(t, err)
	if !keys.accepts(key) {
		t.Errorf("the auth file has\n%s\nwant the added key too", keys.text)
	}
}
