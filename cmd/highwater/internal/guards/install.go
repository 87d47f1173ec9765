package guards

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

// InstallOptions are the flags of fence install.
type InstallOptions struct {
	Table    string `placeholder:"T" help:"Table to guard."`
	Resource string `placeholder:"EXPR" help:"Immutable SQL expression for a row's lease name, such as 'invoices/' || id."`

	Cooperative bool `help:"Guard no table: reject stale tokens, but do not check writes without a token."`

	Operations     []string `sep:"none" placeholder:"LIST" help:"Which of insert,update,delete need a token. Default for a new guard: all three."`
	Columns        []string `xor:"columns" placeholder:"COLUMN" help:"Guard only these columns and the resource name on UPDATE."`
	AllColumns     bool     `xor:"columns" help:"Undo --columns."`
	AllowInsert    *bool    `xor:"insert" help:"Allow INSERT without a token until the row's resource is first claimed."`
	NoAllowInsert  bool     `xor:"insert" help:"Undo --allow-insert."`
	Maintainer     []string `xor:"maintainer" placeholder:"ROLE" sep:"none" help:"Role that may run maintenance. Repeatable."`
	NoMaintainer   bool     `xor:"maintainer" help:"Undo --maintainer."`
	Writer         []string `xor:"writer" placeholder:"ROLE" sep:"none" help:"Role that may present tokens. Repeatable. Default for a new guard: the owner and roles with write grants; with --cooperative, only the installing role."`
	DefaultWriters bool     `xor:"writer" help:"Undo a table's --writer on PostgreSQL."`

	Mode          *fence.Mode    `enum:"enforce,report" placeholder:"MODE" help:"enforce rejects writes without a token; report counts them. Default for a new guard: enforce."`
	LockTimeout   *time.Duration `placeholder:"DURATION" help:"How long a new token waits for older transactions: 1ms to 24h (MySQL, MariaDB: whole seconds). Default for a new guard: 3s."`
	NoEvict       *bool          `help:"Never end the session of a stalled holder; a new token fails after --lock-timeout instead."`
	Evict         bool           `help:"Undo --no-evict, and turn eviction on if an upgrade has left it off."`
	NoTransaction bool           `help:"With --print: omit BEGIN and COMMIT, for a migration tool's transaction."`
}

// installFlag describes one flag of [InstallOptions], as it was given.
type installFlag struct {
	name  string
	sets  fence.Keep      // the stored option that the flag replaces, if any
	given bool            // whether the flag is on the command line
	asks  bool            // whether the flag's value asks for a feature that only some kinds of store have
	kinds func(kind) bool // reports whether a kind of store has the feature that the flag asks for
}

func (o *InstallOptions) flags() []installFlag {
	tables, evicts := func(k kind) bool { return k.tables }, func(k kind) bool { return k.evicts }
	forTables := func(name string, sets fence.Keep, given bool) installFlag {
		return installFlag{name, sets, given, given, tables}
	}
	return []installFlag{
		forTables("table", 0, o.Table != ""),
		forTables("resource", 0, o.Resource != ""),
		forTables("cooperative", 0, o.Cooperative),
		forTables("no-transaction", 0, o.NoTransaction),
		forTables("operations", fence.KeepOperations, o.Operations != nil),
		forTables("columns", fence.KeepColumns, len(o.Columns) > 0),
		forTables("all-columns", fence.KeepColumns, o.AllColumns),
		{"allow-insert", fence.KeepAllowInsert, o.AllowInsert != nil, valueOf(o.AllowInsert), tables},
		forTables("no-allow-insert", fence.KeepAllowInsert, o.NoAllowInsert),
		forTables("maintainer", fence.KeepMaintainers, len(o.Maintainer) > 0),
		forTables("no-maintainer", fence.KeepMaintainers, o.NoMaintainer),
		forTables("writer", fence.KeepWriters, len(o.Writer) > 0),
		forTables("default-writers", fence.KeepWriters, o.DefaultWriters),
		{"mode", fence.KeepMode, o.Mode != nil, valueOf(o.Mode) == fence.Report, tables},
		{"lock-timeout", fence.KeepLockTimeout, o.LockTimeout != nil, false, nil},
		{"no-evict", fence.KeepNoEvict, o.NoEvict != nil, valueOf(o.NoEvict), evicts},
		{"evict", fence.KeepNoEvict, o.Evict, o.Evict, evicts},
	}
}

// check trims the column names and rejects options that do not apply to k.
func (o *InstallOptions) check(k kind) error {
	for _, flag := range o.flags() {
		switch {
		case !flag.asks || flag.kinds(k):
		case flag.sets == fence.KeepNoEvict:
			return lease.BadRequest(flag.name, "applies to PostgreSQL, MariaDB and MySQL, not to %s", k.name)
		default:
			return onlyForTables(flag.name, k)
		}
	}
	for i, column := range o.Columns {
		if o.Columns[i] = strings.TrimSpace(column); o.Columns[i] == "" {
			return lease.BadRequest("columns", "must be column names separated by commas")
		}
	}
	return nil
}

// valueOf returns a flag's value, or the zero value if the flag is absent.
func valueOf[T any](flag *T) (value T) {
	if flag == nil {
		return value
	}
	return *flag
}

// keep returns the stored options that an install leaves unchanged, because their flags were not given.
func (o *InstallOptions) keep() (keep fence.Keep) {
	var given fence.Keep
	for _, flag := range o.flags() {
		keep |= flag.sets
		if flag.given {
			given |= flag.sets
		}
	}
	return keep &^ given
}

// operations splits --operations at commas and spaces. The result is nil only if the flag is absent.
func (o *InstallOptions) operations() []string {
	if o.Operations == nil {
		return nil
	}
	return append([]string{}, strings.Fields(strings.ReplaceAll(strings.Join(o.Operations, ","), ",", " "))...)
}

func (o *InstallOptions) tableOptions() fence.TableOptions {
	return fence.TableOptions{
		Table: o.Table, Resource: o.Resource, Writers: o.Writer, Mode: valueOf(o.Mode), LockTimeout: valueOf(o.LockTimeout),
		Columns: o.Columns, AllowInsert: valueOf(o.AllowInsert), Maintainers: o.Maintainer, NoTransaction: o.NoTransaction,
		NoEvict: valueOf(o.NoEvict), Evict: o.Evict, Operations: o.operations(), Cooperative: o.Cooperative, Keep: o.keep(),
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

// Installation is the result of [Target.Install].
type Installation struct {
	Report
	Mode fence.Mode // the table's mode after the installation, or "" if there was no table
}

// Install installs, upgrades or reconfigures the guard.
func (t Target) Install(ctx context.Context, o InstallOptions) (Installation, error) {
	if !supports[installer](t) {
		return Installation{}, hint.With(t.unsupported("install"), "a proxy guards a service: see highwater fence proxy --help")
	}
	if o.NoTransaction {
		return Installation{}, lease.BadRequest("no-transaction", "requires --print")
	}
	if err := o.check(t.kind); err != nil {
		return Installation{}, err
	}
	if t.kind.checkOptions != nil {
		if err := t.kind.checkOptions(o); err != nil {
			return Installation{}, err
		}
	}
	return use(ctx, t, func(g installer) (Installation, error) { return g.install(ctx, o) })
}

// withoutTable returns the installation of a guard that has no tables.
func withoutTable(r Report, err error) (Installation, error) { return Installation{Report: r}, err }

// modeOf returns the mode of the named table, or "" if there is no such table.
func modeOf[T any](name string, tables []T, describe func(T) (string, fence.Mode)) fence.Mode {
	for _, table := range tables {
		if its, mode := describe(table); its == name {
			return mode
		}
	}
	return ""
}

// withReconfiguration prints which options an installation has changed and kept, after the rest of its text.
func withReconfiguration(r fence.Reconfiguration, text func(io.Writer)) func(io.Writer) {
	return func(w io.Writer) {
		text(w)
		for _, c := range r.Changed {
			fmt.Fprintf(w, "changed: from %s to %s\n", printable.Line(c.From), printable.Line(c.To))
		}
		if len(r.Kept) > 0 {
			fmt.Fprintf(w, "kept: %s\n", printable.Line(strings.Join(r.Kept, " ")))
		}
	}
}
