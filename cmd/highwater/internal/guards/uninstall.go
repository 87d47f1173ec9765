package guards

import (
	"context"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// UninstallOptions are the flags of fence uninstall.
type UninstallOptions struct {
	Table       string `placeholder:"T" help:"Table to stop guarding, named as it was installed. The table need not exist any more."`
	Cooperative bool   `help:"Remove the database's cooperative guard."`
	DropMarks   bool   `help:"Also drop the marks. A reinstalled guard then accepts old tokens."`

	NoTransaction bool `env:"-" help:"With --print: omit BEGIN and COMMIT, for a migration tool's transaction."`
}

// PlanUninstall returns the script that removes the guard. It does not connect.
func (t Target) PlanUninstall(o UninstallOptions) (string, error) {
	switch {
	case t.kind.planRemoval == nil:
		return "", t.unsupported("uninstall --print")
	case o.DropMarks: // a script must not drop marks: a migration may be reversed by mistake, in any environment
		return "", lease.BadRequest("drop-marks", "cannot be combined with --print")
	}
	return t.kind.planRemoval(fence.UninstallScript{Table: o.Table, Cooperative: o.Cooperative, NoTransaction: o.NoTransaction})
}

// Uninstall removes the guard. It returns a finding for each privilege that a role has lost.
func (t Target) Uninstall(ctx context.Context, o UninstallOptions) ([]fence.Finding, error) {
	switch {
	case !supports[uninstaller](t):
		return nil, t.unsupported("uninstall")
	case o.NoTransaction:
		return nil, lease.BadRequest("no-transaction", "requires --print")
	case t.kind.tables && o == UninstallOptions{}:
		return nil, lease.BadRequest("table", "is required, unless you give --cooperative or --drop-marks")
	case !t.kind.tables && o.Table != "":
		return nil, onlyForTables("table", t.kind)
	case !t.kind.tables && o.Cooperative:
		return nil, onlyForTables("cooperative", t.kind)
	}
	return use(ctx, t, func(g uninstaller) ([]fence.Finding, error) {
		reader, ok := g.(privilegeReader)
		if !ok {
			return nil, o.apply(ctx, g)
		}
		before := reader.privileges(ctx)
		if err := o.apply(ctx, g); err != nil {
			return nil, err
		}
		return before.without(reader.privileges(ctx)), nil
	})
}

func (o UninstallOptions) apply(ctx context.Context, g uninstaller) error {
	if !o.Cooperative {
		return g.uninstall(ctx, o.Table, o.DropMarks)
	}
	return g.(cooperativeUninstaller).uninstallCooperative(ctx, o.Table, o.DropMarks)
}
