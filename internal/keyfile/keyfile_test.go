package keyfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/oidctest"
)

func TestKeyFollowsTheFileAndOutlastsItsFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		path := oidctest.Project(t, dir, "first")
		f, err := Open("file", path)
		if err != nil {
			t.Fatal(err)
		}
		expect := func(when, want string) {
			t.Helper()
			if got := f.Key(); got != want {
				t.Errorf("%s: got %q, want %q", when, got, want)
			}
		}
		oidctest.Project(t, dir, "second")
		expect("at once", "first")
		time.Sleep(maxAge)
		expect("after a second", "second")
		oidctest.Project(t, dir, "third\r\n")
		f.Expire()
		expect("after a refusal", "third")
		for _, invalid := range []string{"", "two\nlines"} {
			oidctest.Project(t, dir, invalid)
			f.Expire()
			expect("with invalid content", "third")
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		f.Expire()
		expect("without the file", "third")
	})
}

func TestErrorDoesNotRepeatAMisplacedKey(t *testing.T) {
	_, err := Open(Variable, filepath.Join(t.TempDir(), "hwk_secret"))
	if err == nil || !strings.Contains(err.Error(), Variable) || strings.Contains(err.Error(), "hwk_secret") {
		t.Errorf("got %v", err)
	}
}

// FuzzKeyFile checks that an accepted key is safe in a header, and reads back as itself.
func FuzzKeyFile(f *testing.F) {
	f.Add([]byte("\ufeff\"hwk_a\"\r\n"))
	f.Add([]byte("\xff\xfea\x00.\x00b\x00\n\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		key, err := parse(data)
		if err != nil {
			return
		}
		if again, err := parse([]byte(key)); again != key || key == "" || strings.ContainsAny(key, " \r\n\x00") {
			t.Errorf("%q reads back as %q, %v", key, again, err)
		}
	})
}
