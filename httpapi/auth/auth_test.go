package auth

import (
	"encoding/json/v2"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestPermissionsCoverOnlyTheirPrefix(t *testing.T) {
	k := key(t, "lease:invoices/", "read:reports/2026", "sequence:*")
	for _, c := range []struct {
		verb Verb
		name string
		may  bool
	}{
		{Lease, "invoices/1", true}, {Read, "invoices/1", true}, {Lease, "invoices/a/b", true},
		{Lease, "invoices", false}, {Lease, "invoices2/1", false}, {Lease, "Invoices/1", false},
		{Sequence, "invoices/1", true}, {Operate, "invoices/1", false}, {Admin, "*", false},
		{Read, "reports/2026", true}, {Read, "anything", true}, // sequence:* can read all names
		{Lease, "reports/2026", false},
	} {
		if got := k.May(c.verb, c.name); got != c.may {
			t.Errorf("May(%s, %q) = %t", c.verb, c.name, got)
		}
	}
	k = key(t, "lease:invoices/", "read:reports/2026")
	for prefix, may := range map[string]bool{
		"invoices/": true, "invoices/4": true, "invoices": false, "": false, "reports/2026": false, "reports/": false,
	} {
		if got := k.MayAll(Read, prefix); got != may {
			t.Errorf("MayAll(read, %q) = %t", prefix, got)
		}
	}
	if !k.MayAny(Lease) || k.MayAny(Sequence) {
		t.Errorf("MayAny does not follow the rights")
	}
	if all := key(t, "read:*"); !all.MayAll(Read, "") || all.MayAny(Lease) {
		t.Errorf("read:* is not what it says")
	}
}

func TestVerbIncludesAtMostRead(t *testing.T) {
	for held, included := range map[Verb][]Verb{
		Read: {Read}, Lease: {Lease, Read}, Sequence: {Sequence, Read}, Operate: {Operate, Read}, Admin: {Admin},
	} {
		k := key(t, string(held)+":*")
		for _, verb := range verbs {
			got := []bool{k.May(verb, "a"), k.MayAll(verb, "a/"), k.MayAny(verb)}
			if want := slices.Contains(included, verb); slices.Contains(got, !want) {
				t.Errorf("with %s:*, May, MayAll and MayAny of %s = %v, want %t", held, verb, got, want)
			}
		}
	}
}

func TestCallerOperatesOnlyWhereItsKeyMay(t *testing.T) {
	for rights, want := range map[string]lease.Caller{
		"lease:* admin:*":      {Name: "a"},
		"lease:a/ operate:b/":  {Name: "a", OperateOn: []string{"b/"}},
		"operate:b/ operate:*": {Name: "a", Operate: true},
	} {
		if got := key(t, strings.Fields(rights)...).Caller(); !reflect.DeepEqual(got, want) {
			t.Errorf("with %s, Caller() = %+v, want %+v", rights, got, want)
		}
	}
}

func TestInvalidPermissionsAreRefused(t *testing.T) {
	for _, s := range []string{"", "lease", "lease:", "write:a/", "lease:/", "lease:a//", "lease:../", "lease:a*", "LEASE:a", "lease:a\nb", " lease:a", "admin:a/"} {
		if _, err := ParseRight("right", s); !errors.Is(err, lease.ErrBadRequest) {
			t.Errorf("ParseRight(%q): %v", s, err)
		}
	}
}

func TestReloadAdoptsOnlyAValidFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys")
	write := func(lines ...string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	a, lineA := newKey(t, "svc-a", "lease:a/")
	b, lineB := newKey(t, "svc-b", "lease:b/")
	write(lineA, "", lineB)
	keys, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	keyA, keyB := keys.Find(a), keys.Find(b)
	if keyA == nil || keyA.Name != "svc-a" || keyB == nil || keys.Find(a+"x") != nil || keys.Find("") != nil {
		t.Fatalf("found %v, %v", keyA, keyB)
	}
	if changed, err := keys.Reload(); changed || err != nil || keys.Old() {
		t.Errorf("an equal file: %t, %v", changed, err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if _, err := keys.Reload(); !errors.Is(err, os.ErrNotExist) || keys.Find(a) != keyA || !keys.Old() {
		t.Errorf("no file: %v", err)
	}
	write(lineA, "", lineB)
	if _, err := keys.Reload(); err != nil || keys.Old() {
		t.Errorf("the same file again: %v", err)
	}

	write("{}")
	if _, err := keys.Reload(); err == nil || keys.Find(a) != keyA {
		t.Errorf("an invalid file: %v", err)
	}
	if _, err := keys.Reload(); err != nil || !keys.Old() {
		t.Errorf("a file that is still invalid: %v", err)
	}
	write(strings.Replace(lineA, "lease:a/", "lease:c/", 1))
	if changed, err := keys.Reload(); !changed || err != nil || keys.Old() {
		t.Fatalf("%t, %v", changed, err)
	}
	for _, k := range []*Key{keyA, keyB} {
		select {
		case <-k.Revoked().Done():
		default:
			t.Errorf("%s was not revoked", k.Name)
		}
	}
	if keys.Find(b) != nil || !keys.Find(a).May(Lease, "c/1") || keys.Find(a).May(Lease, "a/1") {
		t.Errorf("the new file is not in effect")
	}
}

func TestBadFilesAreRefused(t *testing.T) {
	_, good := newKey(t, "a", "read:*")
	for name, text := range map[string]string{
		"empty":        "\n\n",
		"no object":    `"a"`,
		"twice":        good + "\n" + good,
		"two a line":   good + good,
		"unknown":      strings.Replace(good, `{`, `{"x":1,`, 1),
		"short hash":   `{"name":"a","sha256":"00","rights":["read:*"]}`,
		"no hex":       `{"name":"a","sha256":"` + strings.Repeat("g", 64) + `","rights":["read:*"]}`,
		"no rights":    `{"name":"a","sha256":"` + strings.Repeat("0", 64) + `","rights":[]}`,
		"wrong right":  strings.Replace(good, "read:*", "read", 1),
		"no name":      strings.Replace(good, `"a"`, `""`, 1),
		"not yet text": "\xff",
		"odd hash":     `{"name":"a","sha256":"` + strings.Repeat("0", 65) + `","rights":["read:*"]}`,
		"audience":     strings.Replace(good, `{`, `{"audience":"x",`, 1),
		"many operate": strings.Replace(good, `[`, `[`+strings.Repeat(`"operate:a",`, lease.MaxOperateOn+1), 1),
	} {
		if _, err := parse([]byte(text)); err == nil {
			t.Errorf("%s was accepted: %s", name, text)
		}
	}
	if _, err := Open(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Errorf("a file that is not there was accepted")
	}
}

func TestOpenRefusesAnEmptyFile(t *testing.T) {
	if _, err := Open(os.DevNull); err == nil || !strings.Contains(err.Error(), "contains no keys") {
		t.Errorf("Open() = %v, want an error that the file contains no keys", err)
	}
}

func TestWatchReportsEachChangeAndErrorOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys, _, _ := openWithVerifier(t, identityLine("a", "a", ""))
		reports := make(chan error, 10)
		go keys.Watch(t.Context().Done(), func(_ bool, err error) { reports <- err })
		wantOneReport := func(want error) {
			t.Helper()
			time.Sleep(3*reloadEvery + time.Millisecond)
			if len(reports) != 1 {
				t.Fatalf("Watch made %d reports, want 1", len(reports))
			}
			if err := <-reports; !errors.Is(err, want) {
				t.Errorf("Watch reported %v, want %v", err, want)
			}
		}
		time.Sleep(reloadEvery + time.Millisecond) // the file is unchanged
		if err := os.Remove(keys.path); err != nil {
			t.Fatal(err)
		}
		wantOneReport(os.ErrNotExist)
		if err := os.WriteFile(keys.path, []byte(identityLine("b", "b", "")), 0o600); err != nil {
			t.Fatal(err)
		}
		wantOneReport(nil)
	})
}

func key(t *testing.T, rights ...string) *Key {
	t.Helper()
	_, line, err := New("a", rights)
	if err != nil {
		t.Fatal(err)
	}
	_, k, err := line.read()
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func newKey(t *testing.T, name string, rights ...string) (key, line string) {
	t.Helper()
	key, l, err := New(name, rights)
	if err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(l)
	if err != nil {
		t.Fatal(err)
	}
	return key, string(b)
}

func TestFileFromAnyEditor(t *testing.T) {
	_, line := newKey(t, "a", "read:*")
	for name, text := range map[string]string{
		"BOM and CRLF": "\ufeff" + line + "\r\n",
		"UTF-16":       "\xff\xfe" + strings.Join(strings.Split(line, ""), "\x00") + "\x00",
		"comment":      "# billing\n  " + line,
	} {
		if keys, err := parse([]byte(text)); err != nil || len(keys) != 1 {
			t.Errorf("%s: %d keys, %v", name, len(keys), err)
		}
	}
}

func TestErrorNamesFileLineAndField(t *testing.T) {
	_, good := newKey(t, "a", "read:*")
	path := filepath.Join(t.TempDir(), "keys")
	for bad, want := range map[string]string{
		`{"name":"b","sha256":"00"}`: "sha256: must be 64 hexadecimal digits",
		`{"rights":"read:*"}`:        `wrong type for field "rights"`,
		`{"right":[]}`:               `unknown field "right"`,
	} {
		if err := os.WriteFile(path, []byte(good+"\r\n"+bad), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(path); err == nil || !strings.HasSuffix(err.Error(), path+": line 2: "+want) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}
