//go:build slow

package mysql_test

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/internal/mytest"
)

// The server lets root write despite read_only, and a replica that has been written to stops replicating.
func TestCommandsThatWriteRefuseAReadOnlyServer(t *testing.T) {
	t.Parallel()
	ctx, d := t.Context(), guardedOn(t, mytest.Start(t))
	f := contract.NewPruner(t, d.contract())
	old := f.Finish("old")
	f.Finish("newest")
	d.exec("SET GLOBAL read_only = ON")
	defer d.exec("SET GLOBAL read_only = OFF")
	before := f.State()
	errs := map[string]error{"Uninstall": mysql.Uninstall(ctx, d.root, "invoices", false)}
	_, errs["Install"] = mysql.Install(ctx, d.root, d.options("invoices", "id"))
	_, errs["Raise"] = mysql.Raise(ctx, d.root, "", 1<<49)
	_, errs["Reset"] = mysql.Reset(ctx, d.root, fence.Reset{To: 1, Authority: "a cluster"})
	_, errs["Prune"] = mysql.Prune(ctx, d.root, fence.Prune{Cluster: f.Cluster})
	probe, err := mysql.Probe(ctx, d.server.Config(t, "root", d.name))
	testkit.Must(t, err)
	errs["Prober.Write"] = probe.Write(ctx, "insert", "fence-verify/1", "x")
	probe.Close()
	for call, err := range errs {
		if !errors.Is(err, mysql.ErrReadOnly) {
			t.Errorf("%s: %v, want ErrReadOnly", call, err)
		}
	}
	binary := testbin.Current(t)
	lock := exec.CommandContext(ctx, binary, "lock", old.Resource+"2", "--seal", d.target(),
		"--endpoints", clustertest.Single(t), "--", "true")
	if out, err := lock.CombinedOutput(); err == nil || !strings.Contains(string(out), "read-only") {
		t.Errorf("lock --seal: %v, %s; want a refusal", err, out)
	}
	if after := f.State(); after != before {
		t.Errorf("the number of marks and the minimum are %s, want %s as before", after, before)
	}
	if s, err := mysql.Status(ctx, d.root); err != nil || s.Marks != 2 {
		t.Errorf("Status = %+v, %v; want 2 marks", s, err)
	}
}
