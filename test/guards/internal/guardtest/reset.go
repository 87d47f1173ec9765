package guardtest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// CheckReset checks highwater fence reset and the reports of unissued marks, on a guard without marks. env is the
// commands' whole environment; seal presents the token in its context.
func CheckReset(t *testing.T, target string, env []string, seal func(context.Context) error) {
	cluster := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"cluster_id":"c1","floor":0,"last_token":100}`)
	}))
	defer cluster.Close()
	binary := testbin.Current(t)
	expect := func(pattern string, args ...string) {
		t.Helper()
		env := append([]string{"HIGHWATER_ENDPOINTS=" + cluster.URL}, env...)
		WantText(t, Fence(t, binary, env, append(args, target)...), "(?s)"+pattern)
	}
	// present checks that a token is rejected by the given mark, or accepted if mark is 0.
	present := func(resource string, token int64, holder string, mark int64) {
		t.Helper()
		err := seal(fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: token, Holder: holder}))
		if stale, ok := errors.AsType[*fence.StaleTokenError](err); ok && stale.HighWater == mark || err == nil && mark == 0 {
			return
		}
		t.Fatalf("token %d for %s: %v, want the mark %d", token, resource, err, mark)
	}

	present("valid", 50, "a", 0)
	present("one", 5000, "foreign", 0)
	present("two {'%", 6000, "foreign", 0)
	expect(`never issued marks up to 6000; its last token is 100.*\n  one +5000\n.*fence reset`, "status")
	expect(`asked cluster c1 at http.*would lower to 101:\n  one +5000\n  two \{'% +6000\n.*--yes`,
		"reset", "--from-authority")
	present("one", 101, "b", 5000)

	expect(`\nlowered to 101:\n  one +5000\n$`, "reset", "--from-authority", "--yes", "--resource=one")
	present("one", 100, "a", 101)
	present("one", 101, "b", 0)
	present("two {'%", 101, "b", 6000)
	expect(`\nlowered to 101:\n  two \{'% +6000\n$`, "reset", "--from-authority", "--yes")
	present("valid", 50, "a", 0)
	present("unmarked", 1, "a", 0)

	expect("start at", "raise", "--to=999999999999999")
	expect(`"never_issued":\{"last_token":100,"highest":999999999999999,`, "raise", "--from-authority", "--json")
	expect(`minimum mark 999999999999999 is too high`, "reset", "--from-authority", "--resource=valid")
	expect(`\nlowered to 101:\n  \(names without a mark\) +999999999999999\n`, "reset", "--from-authority", "--yes")
	for _, resource := range []string{"valid", "two {'%", "new"} {
		present(resource, 100, "a", 101)
		present(resource, 101, "b", 0)
	}
	expect("nothing to lower", "reset", "--from-authority", "--yes")
	expect(`recent resets:\n[^\n]*\n[^\n]* 999999999999999 +101 +cluster c1 [^\n]*\n`+
		`[^\n]* 1 +6000 [^\n]*\n[^\n]* 1 +5000 .*level: (enforced|cooperative)`, "status")
}
