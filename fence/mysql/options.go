package mysql

import (
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// DefaultLockTimeout is the default of InstallOptions.LockTimeout.
const DefaultLockTimeout = 3 * time.Second

// InstallOptions selects the table to guard; [fence.TableOptions] describes the fields. All tables of a server share
// marks. In MariaDB and MySQL:
//
//   - Table's database defaults to that of the connection.
//   - In Resource, || concatenates, whatever the server's sql_mode.
//   - A writer or maintainer is app (a role, or app@%) or app@localhost.
//   - LockTimeout must be whole seconds.
//   - With NoTransaction, the SQL has no DELIMITER lines and restores the session's settings. DDL still commits.
type InstallOptions fence.TableOptions

func (o *InstallOptions) guarded(t table) guarded {
	return guarded{t, o.Resource, o.Mode, o.Evict, o.NoEvict, Exemptions{o.Columns, o.AllowInsert, o.Maintainers}}
}

func (o *InstallOptions) check() error {
	if o.Table == "" {
		return lease.BadRequest("table", "must name the table to guard")
	}
	if strings.TrimSpace(o.Resource) == "" {
		return lease.BadRequest("resource", "must be an SQL expression for the lease name, like 'invoices/' || id")
	}
	if err := o.Mode.Check(); err != nil {
		return err
	}
	if o.Evict && o.NoEvict {
		return lease.BadRequest("evict", "cannot be combined with no-evict")
	}
	if o.LockTimeout == 0 {
		o.LockTimeout = DefaultLockTimeout
	}
	if o.LockTimeout < time.Second || o.LockTimeout > 24*time.Hour || o.LockTimeout%time.Second != 0 {
		return lease.BadRequest("lock-timeout", "must be from 1s to 24h, in whole seconds")
	}
	if slices.Contains(o.Columns, "") {
		return lease.BadRequest("columns", "must not contain an empty name")
	}
	if slices.ContainsFunc(o.Maintainers, func(m string) bool { return m == "" || strings.EqualFold(m, "public") }) {
		return lease.BadRequest("maintainer", "must name an account or a role other than public")
	}
	for _, f := range [][2]string{
		{"table", o.Table}, {"resource", o.Resource}, {"writer", strings.Join(o.Writers, "")},
		{"columns", strings.Join(o.Columns, "")}, {"maintainer", strings.Join(o.Maintainers, "")},
	} {
		if strings.ContainsRune(f[1], 0) {
			return lease.BadRequest(f[0], "must not contain a NUL character")
		}
	}
	if _, _, err := bind(o.Resource, "NEW"); err != nil {
		return err
	}
	_, err := parseTable(o.Table)
	return err
}
