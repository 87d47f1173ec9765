package guardtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

const invoice = "invoices/B-1042"

// InstallWithMarks installs a guard with a released binary, and sets the marks that [CheckUpgrade] expects. env is the
// commands' whole environment.
func InstallWithMarks(t *testing.T, released, target string, env []string) {
	WantText(t, Fence(t, released, env, "install", target), "level: ")
	WantText(t, Fence(t, released, env, "raise", "--to=30", target), "start at 30")
	WantText(t, Fence(t, released, env, "raise", "--to=42", "--resource", invoice, target), "raised 1 mark")
}

// CheckUpgrade checks a release's guard before and after the current binary reinstalls it. write writes with the token
// in its context.
func CheckUpgrade(t *testing.T, target string, env []string, write func(ctx context.Context, resource string) error) {
	current, released := testbin.Current(t), testbin.Oldest(t)
	expect := func(want, binary string, args ...string) {
		t.Helper()
		WantText(t, Fence(t, binary, env, append(args, target)...), regexp.QuoteMeta(want))
	}
	for _, step := range []string{"status", "install"} {
		expect("the highest is 42", current, step)
		for _, c := range []struct {
			token fence.Token
			want  error
		}{
			{fence.Token{Resource: invoice, Number: 41}, fence.ErrFenced},
			{fence.Token{Resource: "unclaimed", Number: 29}, fence.ErrFenced},
			{fence.Token{Resource: invoice, Number: 42, Holder: "b"}, nil},
			{fence.Token{Resource: invoice, Number: 42, Holder: "c"}, fence.ErrFenced},
		} {
			if err := write(fence.WithToken(t.Context(), c.token), c.token.Resource); !errors.Is(err, c.want) {
				t.Errorf("after %s, %+v: %v, want %v", step, c.token, err, c.want)
			}
		}
		expect(`"token":42,"holder":"b","stored_in":"`, current, "status", "--json", "--resource", invoice)
		expect("the highest is 42", current, "verify", "--static")
		expect("the highest is 42", released, "verify", "--static")
	}
}

// EachRelease runs test as a parallel subtest with the commit of each release. CI has only the first and the latest
// release.
func EachRelease(t *testing.T, test func(t *testing.T, commit string)) {
	testbin.Each(t, testbin.Opened(t), test)
}

// EachDistinctRelease is like [EachRelease], for a test that uses only a release's files from [testbin.Stored] for
// subject. Of several releases that stored the same bytes, it runs only the latest.
func EachDistinctRelease(t *testing.T, subject string, test func(t *testing.T, commit string)) {
	if os.Getenv("HIGHWATER_RECORD") != "" { // the files do not exist yet
		EachRelease(t, test)
		return
	}
	var distinct []string
	latest := map[string]string{} // commits, by what they stored
	for _, commit := range slices.Backward(testbin.Opened(t)) {
		stored := contents(t, testbin.Stored(t, subject, commit, nil))
		if same, ok := latest[stored]; ok {
			t.Logf("%s stored the same bytes as %s", commit, same)
			continue
		}
		latest[stored], distinct = commit, append(distinct, commit)
	}
	testbin.Each(t, distinct, test)
}

// contents returns the names and bytes of a directory's files.
func contents(t *testing.T, dir string) (all string) {
	files, err := os.ReadDir(dir)
	testkit.Must(t, err)
	for _, file := range files {
		data, err := os.ReadFile(dir + "/" + file.Name())
		testkit.Must(t, err)
		all += fmt.Sprintf("%s %d %s", file.Name(), len(data), data)
	}
	return all
}
