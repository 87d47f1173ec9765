package mysql

import (
	"context"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// account quotes an account or a role for SQL.
func account(writer string) string {
	if strings.EqualFold(writer, "public") {
		return "PUBLIC"
	}
	if user, host, ok := strings.CutLast(writer, "@"); ok {
		return literal(user) + "@" + literal(host)
	}
	return literal(writer)
}

// grant lists the privileges of an account or a role on one object.
type grant struct {
	grantee    string // quoted, as in 'app'@'%'
	privileges []string
}

func (g grant) may(privileges ...string) []string {
	return slices.DeleteFunc(slices.Clone(g.privileges), func(r string) bool { return !slices.Contains(privileges, r) })
}

// who returns the grantee without quotes.
func (g grant) who() string { return unquoteAccount(g.grantee) }

func unquoteAccount(grantee string) string {
	name, host, _ := strings.Cut(grantee, "'@'")
	name, host = strings.TrimPrefix(name, "'"), strings.TrimSuffix(host, "'")
	if host == "" {
		return name // a role has no host
	}
	return name + "@" + host
}

// grants returns the privileges on a table, granted at any level. An empty name stands for all tables of the database,
// and an empty schema for the whole server.
func grants(ctx context.Context, q sqlrows.Querier, schema, name string) ([]grant, error) {
	rows, err := sqlrows.Collect(ctx, q, func(r *[2]string) []any { return []any{&r[0], &r[1]} }, `
		SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.USER_PRIVILEGES
		UNION SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.SCHEMA_PRIVILEGES WHERE ? LIKE TABLE_SCHEMA
		UNION SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.TABLE_PRIVILEGES WHERE TABLE_SCHEMA = ?
			AND (TABLE_NAME = ? OR ? = '')
		UNION SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.COLUMN_PRIVILEGES WHERE TABLE_SCHEMA = ?
			AND (TABLE_NAME = ? OR ? = '')
		ORDER BY 1, 2`, schema, schema, name, name, schema, name, name)
	var all []grant
	for _, row := range rows {
		grantee, privilege := row[0], row[1]
		if unquoteAccount(grantee) == owner {
			continue
		}
		if n := len(all); n == 0 || all[n-1].grantee != grantee {
			all = append(all, grant{grantee: grantee})
		}
		last := &all[len(all)-1]
		last.privileges = append(last.privileges, privilege)
	}
	return all, err
}

// administrators returns the accounts with SUPER, which no guard can stop.
func administrators(ctx context.Context, q sqlrows.Querier) (names []string, err error) {
	return sqlrows.Texts(ctx, q, "SELECT GRANTEE FROM information_schema.USER_PRIVILEGES WHERE PRIVILEGE_TYPE = 'SUPER' "+
		"ORDER BY 1")
}

// grantees returns the accounts and roles that were granted one of the guard's procedures.
func grantees(ctx context.Context, q sqlrows.Querier, procedure string) ([]string, error) {
	return sqlrows.Texts(ctx, q, `SELECT CONCAT(User, IF(Host = '', '', CONCAT('@', Host))) FROM mysql.procs_priv
		WHERE Db = 'fence' AND Routine_name = ? ORDER BY 1`, procedure)
}

// writePrivileges allow changing rows.
var writePrivileges = []string{"INSERT", "UPDATE", "DELETE"}

// writersOf returns the accounts that an installation lets present tokens. These are the accounts in named or, if that
// is empty, all accounts that may write to the table. A cooperative guard has no table, so it gets only the accounts in
// named.
func writersOf(ctx context.Context, q sqlrows.Querier, t table, named []string) (writers []string, err error) {
	if len(named) > 0 || t.isCooperative() {
		return named, nil
	}
	admins, err := administrators(ctx, q)
	if err != nil {
		return nil, err
	}
	all, err := grants(ctx, q, t.schema, t.name)
	for _, g := range all {
		if len(g.may(writePrivileges...)) > 0 && !slices.Contains(admins, g.grantee) {
			writers = append(writers, g.who())
		}
	}
	return writers, err
}

// impersonationPrivileges allow acting as another account or writing rows without triggers, in MariaDB or MySQL.
var impersonationPrivileges = []string{
	"CREATE USER", "BINLOG REPLAY", "REPLICATION SLAVE ADMIN", "SET USER",
	"BINLOG_ADMIN", "CLONE_ADMIN", "REPLICATION_APPLIER", "REPLICATION_SLAVE_ADMIN", "ROLE_ADMIN",
	"SET_ANY_DEFINER", "SET_USER_ID", "FILE",
}

// bypassPrivileges returns the privileges that allow emptying or changing a table without firing its triggers. In
// MariaDB, CREATE allows turning the table's rows into a partition of another table.
func bypassPrivileges(ctx context.Context, q sqlrows.Querier) ([]string, error) {
	var mariaDB bool
	err := q.QueryRowContext(ctx, "SELECT VERSION() LIKE '%MariaDB%'").Scan(&mariaDB)
	if mariaDB {
		return []string{"ALTER", "CREATE", "DROP", "TRIGGER"}, err
	}
	return []string{"ALTER", "DROP", "TRIGGER"}, err
}

// accounts adds findings about the accounts that can bypass the guard, and those that cannot present tokens.
func (v *inspection) accounts() error {
	admins, err := administrators(v.ctx, v.conn)
	if err != nil {
		return err
	}
	entering, err := grantees(v.ctx, v.conn, "enter")
	if err != nil {
		return err
	}
	v.to.Writers = append(v.to.Writers, entering...)

	each := func(schema, name string, do func(g grant)) error {
		all, err := grants(v.ctx, v.conn, schema, name)
		for _, g := range all {
			if !slices.Contains(admins, g.grantee) {
				do(g)
			}
		}
		return err
	}
	err = each("fence", "", func(a grant) {
		if len(a.may("EXECUTE")) > 0 {
			entering = append(entering, a.who())
			if slices.ContainsFunc(v.guards, func(g guarded) bool { return len(g.Maintainers) > 0 }) {
				v.find(fence.Weakens, "fence", "%s can start maintenance: it has EXECUTE on every procedure", a.who())
			}
		}
		if privileges := a.may("ALTER", "ALTER ROUTINE", "CREATE ROUTINE", "DELETE", "DROP", "INSERT", "TRIGGER",
			"UPDATE"); len(privileges) > 0 {
			v.find(fence.Weakens, "fence", "%s can modify the guard's database: it has %s",
				a.who(), strings.Join(privileges, ", "))
		}
	})
	if err != nil {
		return err
	}
	privileges, err := bypassPrivileges(v.ctx, v.conn)
	if err != nil {
		return err
	}
	writesWithoutTokens := func(a grant) bool {
		return len(a.may(writePrivileges...)) > 0 && !slices.Contains(entering, a.who()) && !slices.Contains(entering, "PUBLIC")
	}
	if v.to.Cooperative {
		var others []string
		err := each(v.database, "", func(a grant) {
			if writesWithoutTokens(a) {
				others = append(others, a.who())
			}
		})
		if err != nil {
			return err
		}
		v.to.Findings = append(v.to.Findings, sqlguard.NotWriters(others)...)
	}
	for _, g := range v.guards {
		err := each(g.schema, g.name, func(a grant) {
			if privileges := a.may(privileges...); len(privileges) > 0 {
				v.find(fence.Weakens, g.String(),
					"%s can bypass or remove the guard: it has %s", a.who(), strings.Join(privileges, ", "))
			}
			if writesWithoutTokens(a) {
				v.find(fence.Note, g.String(), "%s can write to it but cannot call fence.enter; reinstall", a.who())
			}
		})
		if err != nil {
			return err
		}
	}
	err = each("mysql", "", func(a grant) {
		if privileges := a.may("INSERT", "UPDATE"); len(privileges) > 0 {
			v.find(fence.Weakens, "mysql", "%s can grant itself any privilege: it has %s",
				a.who(), strings.Join(privileges, ", "))
		}
	})
	if err != nil {
		return err
	}
	err = each("", "", func(a grant) {
		if privileges := a.may(impersonationPrivileges...); len(privileges) > 0 {
			v.find(fence.Weakens, "server",
				"%s can impersonate accounts or bypass triggers: it has %s", a.who(), strings.Join(privileges, ", "))
		}
	})
	if err != nil || len(admins) == 0 {
		return err
	}
	var names []string
	for _, a := range admins {
		names = append(names, unquoteAccount(a))
	}
	v.find(fence.Note, "administrators", "can remove the guard: %s", strings.Join(names, ", "))
	return nil
}

// access lists who can write to the guarded tables, and with which privileges. The conformance report shows this list,
// so that users can spot writers whose write paths were not tested.
func access(ctx context.Context, q sqlrows.Querier) (all []conform.Access, err error) {
	admins, err := administrators(ctx, q)
	if err != nil {
		return nil, err
	}
	tables, err := protected(ctx, q)
	if err != nil {
		return nil, err
	}
	changing, err := bypassPrivileges(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, g := range tables {
		if g.table == probed || g.isCooperative() {
			continue
		}
		privileges, err := grants(ctx, q, g.schema, g.name)
		if err != nil {
			return nil, err
		}
		for _, r := range privileges {
			if may := r.may(append(changing, writePrivileges...)...); len(may) > 0 && !slices.Contains(admins, r.grantee) {
				all = append(all, conform.Access{Who: r.who(), What: g.String(), May: strings.Join(may, ", ")})
			}
		}
		triggers, err := sqlrows.Texts(ctx, q, "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS "+
			"WHERE EVENT_OBJECT_SCHEMA = ? AND EVENT_OBJECT_TABLE = ? ORDER BY 1", g.schema, g.name)
		if err != nil {
			return nil, err
		}
		for _, name := range triggers {
			if !slices.Contains(g.triggerNames(), name) {
				all = append(all, conform.Access{Who: "the trigger " + name, What: g.String(), May: "runs when its rows change"})
			}
		}
	}
	for _, a := range admins {
		all = append(all, conform.Access{Who: unquoteAccount(a), What: "every table",
			May: "is an administrator and can remove the guard"})
	}
	return all, nil
}
