package scenarios

import (
	"bytes"
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// These are the Go recipes that docs/develop/pools.md and docs/develop/scheduling.md print.

const maxReaders = 8

func holdForReading(ctx context.Context, c *client.Client, holder string, guard fence.Sealer) (*client.Held, error) {
	r := lease.AcquireRequest{Resource: "catalog", Limit: maxReaders, Holder: holder, Wait: time.Hour, Seal: guard}
	return c.Hold(ctx, r)
}

func holdForWriting(ctx context.Context, c *client.Client, holder string, guard fence.Sealer) (*client.Held, error) {
	r := lease.AcquireRequest{Resource: "catalog/writer", Holder: holder, Wait: time.Hour, Seal: guard}
	for slot := range maxReaders {
		r.With = append(r.With, lease.SlotName("catalog", slot))
	}
	return c.Hold(ctx, r)
}

func reportOnce(ctx context.Context, c *client.Client, host string, report func(context.Context) error) error {
	held, err := c.Hold(ctx, lease.AcquireRequest{Resource: "cron/report", Holder: host, MinHold: 30 * time.Minute})
	if errors.Is(err, lease.ErrLeaseHeld) {
		return nil // another host has this period
	} else if err != nil {
		return err
	}
	defer held.Close()
	return report(held.Context())
}

func TestScheduledJobReportsItsOwnRefusal(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	script := nodeScript(t, t.Name()+".js")
	must(t, os.WriteFile(script, []byte(`import { TestClient } from "highwater/testing";
import { LeaseHeld } from "highwater";
const client = new TestClient(), report = () => client.withLease("cron/report", {}, () => {});
`+testkit.BlockWith(t, schedulingPage, "ts", "cron/report")), 0o600))
	for _, args := range [][]string{{"node", script}, {python, "-c", `import highwater.testing
client = highwater.testing.Client()
report = client.hold("cron/report")(print)
` + testkit.BlockWith(t, schedulingPage, "python", "cron/report") + "report_once()"}} {
		if out, err := command(t, nil, args...).CombinedOutput(); err == nil || !bytes.Contains(out, []byte("LeaseHeld: ")) {
			t.Errorf("%s: got %v, want the job's LeaseHeld\n%s", args[0], err, out)
		}
	}
}
