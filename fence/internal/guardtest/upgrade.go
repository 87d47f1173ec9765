package guardtest

import (
	"context"
	"errors"
	"regexp"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// CheckUpgrade installs a guard and sets marks with a released binary. It checks them before and after the current
// binary reinstalls the guard. env is the commands' whole environment; write writes with the token in its context.
func CheckUpgrade(t *testing.T, released, target string, env []string, write func(ctx context.Context, resource string) error) {
	current := testbin.Current(t)
	expect := func(want, binary string, args ...string) {
		t.Helper()
		WantText(t, Fence(t, binary, env, append(args, target)...), regexp.QuoteMeta(want))
	}
	const invoice = "invoices/B-1042"
	expect("level: ", released, "install")
	expect("start at 30", released, "raise", "--to=30")
	expect("raised 1 mark", released, "raise", "--to=42", "--resource", invoice)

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

// Releases returns the commits of the releases to test. CI has only the oldest and the newest.
func Releases() []string { return testkit.Ends(testbin.Releases) }

// EachRelease runs test as a parallel subtest with the commit and binary of each of [Releases].
func EachRelease(t *testing.T, test func(t *testing.T, commit, binary string)) {
	testbin.EachRelease(t, Releases(), test)
}
