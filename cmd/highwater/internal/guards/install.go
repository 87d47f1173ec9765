package guards

import (
	"context"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// InstallOptions are the flags of fence install.
type InstallOptions struct {
	Table    string `placeholder:"T" help:"Table to guard."`
	Resource string `placeholder:"EXPR" help:"Immutable SQL expression for a row's lease name, such as 'invoices/' || id."`

	Cooperative bool `help:"Guard no table: reject stale tokens, but do not check writes without a token."`

	Operations  []string `sep:"none" placeholder:"LIST" help:"Which of insert,update,delete need a token. Default: all three."`
	Columns     []string `placeholder:"COLUMN" help:"Guard only these columns and the resource name on UPDATE."`
	AllowInsert bool     `help:"Allow INSERT without a token until the row's resource is first claimed."`
	Maintainer  []string `placeholder:"ROLE" sep:"none" help:"Role that may run maintenance. Repeatable."`
	Writer      []string `placeholder:"ROLE" sep:"none" help:"Role that may present tokens. Repeatable. Default: the owner and roles with write grants; with --cooperative, only the installing role."`

	Mode          *fence.Mode   `enum:"enforce,report" placeholder:"MODE" help:"enforce, the default, rejects writes without a token; report counts them."`
	LockTimeout   time.Duration `default:"3s" help:"How long a new token waits for older transactions: 1ms to 24h (MySQL, MariaDB: whole seconds)."`
	NoEvict       bool          `help:"Never end the session of a stalled holder; a new token fails after --lock-timeout instead."`
	Evict         bool          `help:"Turn eviction on if an upgrade has left it off, as fence status says. Other guards evict by default."`
	NoTransaction bool          `help:"With --print: omit BEGIN and COMMIT, for a migration tool's transaction."`
}

// check trims the column names and rejects options that do not apply to k.
func (o *InstallOptions) check(k kind) error {
	for _, flag := range []struct {
		name  string
		given bool
	}{
		{"table", o.Table != ""}, {"resource", o.Resource != ""}, {"writer", len(o.Writer) > 0},
		{"columns", len(o.Columns) > 0}, {"allow-insert", o.AllowInsert}, {"maintainer", len(o.Maintainer) > 0},
		{"mode", o.mode() == fence.Report}, {"no-transaction", o.NoTransaction},
		{"cooperative", o.Cooperative}, {"operations", o.Operations != nil},
	} {
		if flag.given && !k.tables {
			return onlyForTables(flag.name, k)
		}
	}
	if o.NoEvict && !k.evicts {
		return lease.BadRequest("no-evict", "applies to PostgreSQL, MariaDB and MySQL, not to %s", k.name)
	}
	if o.Evict && !k.evicts {
		return lease.BadRequest("evict", "applies to PostgreSQL, MariaDB and MySQL, not to %s", k.name)
	}
	for i, column := range o.Columns {
		if o.Columns[i] = strings.TrimSpace(column); o.Columns[i] == "" {
			return lease.BadRequest("columns", "must be column names separated by commas")
		}
	}
	return nil
}

// mode is empty if the flag is absent.
func (o *InstallOptions) mode() fence.Mode {
	if o.Mode == nil {
		return ""
	}
	return *o.Mode
}

// operations splits the flag at commas and spaces. It is nil only if the flag is absent.
func (o *InstallOptions) operations() []string {
	if o.Operations == nil {
		return nil
	}
	return append([]string{}, strings.Fields(strings.ReplaceAll(strings.Join(o.Operations, ","), ",", " "))...)
}

func (o *InstallOptions) tableOptions() fence.TableOptions {
	return fence.TableOptions{
		Table: o.Table, Resource: o.Resource, Writers: o.Writer, Mode: o.mode(), LockTimeout: o.LockTimeout,
		Columns: o.Columns, AllowInsert: o.AllowInsert, Maintainers: o.Maintainer, NoTransaction: o.NoTransaction,
		NoEvict: o.NoEvict, Evict: o.Evict, Operations: o.operations(), Cooperative: o.Cooperative,
	}
}

func onlyForTables(flag string, k kind) error {
	return lease.BadRequest(flag, "applies to SQL databases, not to %s", k.name)
}

func (t Target) unsupported(command string) error {
	return lease.BadRequest("TARGET", "fence %s is not supported for %s", command, t.kind.name)
}

// Plan returns the script that installs the guard. It does not connect.
func (t Target) Plan(o InstallOptions) (string, error) {
	if t.kind.plan == nil {
		return "", t.unsupported("install --print")
	}
	if err := o.check(t.kind); err != nil {
		return "", err
	}
	return t.kind.plan(o)
}

// HasWriters reports whether only certain roles of the target may present tokens.
func (t Target) HasWriters() bool { return supports[privilegeReader](t) }

// Install installs, upgrades or reconfigures the guard.
func (t Target) Install(ctx context.Context, o InstallOptions) (Report, error) {
	if !supports[installer](t) {
		return Report{}, hint.With(t.unsupported("install"), "a proxy guards a service: see highwater fence proxy --help")
	}
	if o.NoTransaction {
		return Report{}, lease.BadRequest("no-transaction", "requires --print")
	}
	if err := o.check(t.kind); err != nil {
		return Report{}, err
	}
	if t.kind.checkOptions != nil {
		if err := t.kind.checkOptions(o); err != nil {
			return Report{}, err
		}
	}
	return use(ctx, t, func(g installer) (Report, error) { return g.install(ctx, o) })
}
