package mysql

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
)

// currentDatabase returns the connection's database, or "".
func currentDatabase(ctx context.Context, q sqlrows.Querier) (name string, err error) {
	err = q.QueryRowContext(ctx, "SELECT IFNULL(DATABASE(), '')").Scan(&name)
	return name, err
}

// scopeOf returns the database that a command applies to, given the connection's default database. The result is "",
// for the whole server, if there is no default database or it is fence.
func scopeOf(database string) string {
	if database == "fence" {
		return ""
	}
	return database
}

func (t table) within(scope string) bool { return scope == "" || t.schema == scope }

// withoutDropped filters the guard's list of tables. It omits the entries whose database has been dropped, and the
// dropped tables of databases other than the inspected one, and adds an informational finding for each. Such leftovers
// must not lower the enforcement level of the tables that remain.
func (v *inspection) withoutDropped(entries []guarded) (remaining []guarded, err error) {
	for _, g := range entries {
		var dropped bool
		tableElsewhere := !g.isCooperative() && !g.within(v.database)
		err := v.conn.QueryRowContext(v.ctx, `SELECT
			NOT EXISTS (SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = ?)
			OR (? AND NOT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?))`,
			g.schema, tableElsewhere, g.schema, g.name).Scan(&dropped)
		if err != nil {
			return nil, err
		}
		if dropped {
			v.find(fence.Note, g.String(), "there is no such table; if it was dropped, run %s",
				sqlguard.UninstallCommand(g.argument()))
		} else {
			remaining = append(remaining, g)
		}
	}
	return remaining, nil
}

// argument returns the value of --table that names t.
func (t table) argument() string {
	if strings.ContainsAny(t.schema+t.name, ".`") {
		return t.qualify(t.name)
	}
	return t.String()
}

// sharedNames warns of tables in different databases whose rows can have the same resource name. Marks belong to
// the server, so a token for one of them locks out the writers of the other. That includes a table that was copied
// with its triggers and never installed.
func (v *inspection) sharedNames() error {
	unregistered, err := sqlrows.Texts(v.ctx, v.conn, leftoversSQL+" ORDER BY 1")
	if err != nil {
		return err
	}
	for _, g := range v.listed {
		unregistered = slices.DeleteFunc(unregistered, func(name string) bool { return name == g.String() })
	}
	for _, g := range v.guards {
		var others []string
		for _, other := range v.listed {
			if other.schema != g.schema && mayOverlap(g.resource, other.resource) {
				others = append(others, other.String())
			}
		}
		for _, name := range unregistered {
			if strings.HasSuffix(name, "."+g.name) {
				others = append(others, name)
			}
		}
		if len(others) > 0 && g.schema != probed.schema {
			v.warn(g.String(), "shares its marks with %s, so a token for one locks out writers "+
				"of the other; unless that is intended, begin each --resource with a different prefix, or use "+
				"another server", strings.Join(others, ", "))
		}
	}
	return nil
}

// markUsers holds the guarded tables, by whether they are in the connection's database. Both lists are empty for a
// connection without a database, which stands for the whole server.
type markUsers struct{ own, others []guarded }

func readMarkUsers(ctx context.Context, q sqlrows.Querier) (u markUsers, err error) {
	database, err := currentDatabase(ctx, q)
	if err != nil || database == "" {
		return u, err
	}
	fields := func(g *guarded) []any { return []any{&g.schema, &g.name, &g.resource} }
	tables, err := sqlrows.Collect(ctx, q, fields,
		"SELECT table_schema, table_name, resource FROM fence.protected WHERE table_schema <> ?", probed.schema)
	if err != nil {
		return u, err
	}
	// Also find the tables that were copied together with their guard's triggers. They use marks too, but
	// fence.protected does not list them, so their resource expression is unknown and is left empty.
	copies, err := sqlrows.Collect(ctx, q, fields, `SELECT DISTINCT EVENT_OBJECT_SCHEMA, EVENT_OBJECT_TABLE, ''
		  FROM information_schema.TRIGGERS WHERE DEFINER = ? AND TRIGGER_SCHEMA <> 'fence' AND NOT EXISTS (
			SELECT 1 FROM fence.protected WHERE table_schema = EVENT_OBJECT_SCHEMA AND table_name = EVENT_OBJECT_TABLE)`,
		owner)
	for _, g := range append(tables, copies...) {
		if g.schema == database {
			u.own = append(u.own, g)
		} else {
			u.others = append(u.others, g)
		}
	}
	return u, err
}

// usersOf returns the names of the tables that can use a resource's mark. All tables use the minimum mark, whose name
// is "".
func usersOf(tables []guarded, resource string) (names []string) {
	for _, g := range tables {
		if resource == "" || strings.HasPrefix(resource, leadingLiteral(g.resource)) {
			names = append(names, g.String())
		}
	}
	return names
}

func (u markUsers) onlyOthers(resource string) bool {
	return len(u.own) > 0 && usersOf(u.own, resource) == nil && usersOf(u.others, resource) != nil
}

// checkReset fails if a table of another database can use one of the marks to be lowered. The writers of that table may
// get tokens from another cluster.
func (u markUsers) checkReset(marks []fence.NamedMark) error {
	for _, m := range marks {
		if others := usersOf(u.others, m.Resource); others != nil {
			return hint.With(fmt.Errorf("nothing was lowered: the mark of %s also guards %s, where a reset could let "+
				"late writes through", cmp.Or(m.Resource, "names without a mark"), strings.Join(others, ", ")),
				"reinstall with a --resource prefix that no other database uses; if all databases of this server "+
					"use the same cluster, leave the database out of the URL to reset them all")
		}
	}
	return nil
}

// mayOverlap reports whether two resource expressions may yield the same resource name. It assumes so if they are the
// same, or if both begin with a string literal and one literal is a prefix of the other.
func mayOverlap(a, b string) bool {
	x, y := leadingLiteral(a), leadingLiteral(b)
	if x == "" || y == "" {
		return strings.EqualFold(folded(a), folded(b))
	}
	return strings.HasPrefix(x, y) || strings.HasPrefix(y, x)
}

// leadingLiteral returns the text that an expression's values begin with, or "" if that is unknown.
func leadingLiteral(expression string) string {
	rest := strings.TrimSpace(expression)
	if len(rest) > 6 && strings.EqualFold(rest[:6], "CONCAT") {
		rest = rest[6:]
	}
	rest = strings.TrimLeft(rest, " \t\r\n(")
	if !strings.HasPrefix(rest, "'") || quoted(rest) < 0 {
		return ""
	}
	return rest[1 : 1+strings.IndexAny(rest[1:], `'\`)] // the literal's text, up to its first quote or backslash
}
