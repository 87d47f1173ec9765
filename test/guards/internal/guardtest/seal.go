package guardtest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// CheckLockSeal runs highwater lock --seal with a job that writes nothing, on a slot of the pool "exports". guard must
// reject older tokens afterwards. target should have only a writer's privileges. env is the command's whole environment.
func CheckLockSeal(t *testing.T, target string, env []string, guard fence.Sealer) {
	t.Helper()
	endpoint := clustertest.Single(t)
	var token int64
	for range 2 { // so that there is an older token
		out := run(t, testbin.Current(t), env, "lock", "exports", "--limit", "2", "--seal", target,
			"--endpoints", endpoint, "--", "/bin/sh", "-c", "echo $FENCING_TOKEN")
		if _, err := fmt.Sscanln(out, &token); err != nil {
			t.Fatalf("highwater lock printed %q, want only the token", out)
		}
	}
	err := guard.Seal(fence.WithToken(t.Context(), fence.Token{Resource: "exports/0", Number: token - 1}))
	if stale, ok := errors.AsType[*fence.StaleTokenError](err); !ok || stale.HighWater != token {
		t.Errorf("an older token: %v, want a rejection by the mark %d", err, token)
	}
}
