package chaos

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/launcher"
)

// With the automatic floor, real processes continue above what they lost. With a small floor they cannot, which shows
// that the fault does roll them back.
func TestVolumeRollbackKeepsTokensRising(t *testing.T) {
	mostlyWaits(t)
	for _, c := range []struct {
		floor              string
		spared, violations int
	}{{"auto", -1, 0}, {"auto", 2, 0}, {"0", -1, 2}} {
		t.Run(fmt.Sprintf("floor=%s spared=%d", c.floor, c.spared), func(t *testing.T) {
			t.Parallel()
			cluster := startCluster(t, ClusterConfig{TokenFloor: c.floor})
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			var violations []string
			in := &injector{
				cluster: cluster, history: NewHistory(), repairCtx: ctx,
				violated: func(_, detail string) { violations = append(violations, detail) },
			}
			detail, err := episode{injector: in}.rollBackAllBut(ctx, c.spared)
			if err != nil || !strings.HasPrefix(detail, "all") || len(violations) != c.violations {
				t.Errorf("restored %s: %v, violations %q", detail, err, violations)
			}
			must(t, launcher.AwaitHealthy(ctx, cluster))
		})
	}
}

func TestLastFaultDoesNotUseUpTheTimeToRecover(t *testing.T) {
	mostlyWaits(t)
	usedUp, cancel := context.WithCancel(t.Context())
	cancel()
	in := &injector{cluster: startCluster(t, ClusterConfig{})}
	r := &run{Note: func(string) {}, repairCtx: usedUp, injector: in}
	if !r.awaitOwnCluster() {
		t.Errorf("awaitOwnCluster found %v and %q, want a recovery", r.violations, r.inconclusive)
	}
}
