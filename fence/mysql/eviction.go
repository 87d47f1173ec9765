package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// graceSeconds is how long an older transaction may take before it is evicted, as in fence.take_over.
const graceSeconds = 2

// evicting calls raise until it succeeds or a time limit passes. After each lock timeout, it ends the sessions that
// hold resource with a token below to, as fence.take_over does. An empty resource stands for all.
func evicting(ctx context.Context, conn *sql.Conn, resource string, to lease.Token, raise func() error) error {
	const timeout = int(DefaultLockTimeout / time.Second)
	wait, waited, limit := graceSeconds, 0, timeout
	for {
		if err := run(ctx, conn, fmt.Sprint("SET SESSION innodb_lock_wait_timeout = ", wait)); err != nil {
			return err
		}
		timedOut := raise()
		if errorNumber(timedOut) != errLockTimeout {
			return timedOut
		}
		evicted, err := evict(ctx, conn, resource, to)
		if err != nil {
			return err
		}
		if evicted {
			limit = timeout + 2
		}
		if wait, waited = 1, waited+wait; waited >= limit {
			return hint.With(&fence.BusyError{Resource: resource, Cause: timedOut}, "%s", whoBlocks(ctx, conn, resource))
		}
	}
}

// evict ends the sessions that hold resource with a token below to, and reports whether it has ended any.
func evict(ctx context.Context, conn *sql.Conn, resource string, to lease.Token) (evicted bool, err error) {
	resources := []string{resource}
	if resource == "" {
		if resources, err = claimedResources(ctx, conn); err != nil {
			return false, ignore(err, errNoTable) // a guard before version 3 has no table fence.slots, and cannot evict
		}
	}
	for _, name := range resources {
		if _, err := conn.ExecContext(ctx, "CALL fence.evict(?, ?, @fence_evicted)", name, int64(to)); err != nil {
			return false, ignore(err, errNoProcedure, errNoExecute)
		}
		if err := conn.QueryRowContext(ctx, "SELECT @fence_evicted OR ?", evicted).Scan(&evicted); err != nil {
			return false, err
		}
	}
	return evicted, nil
}

// claimedResources returns one resource for each open transaction that has presented tokens: the resource with its
// lowest token. That is enough to evict every session below a given token, because a session has a token below that
// limit only if its lowest token is below it.
func claimedResources(ctx context.Context, conn *sql.Conn) (all []string, err error) {
	open, err := openClaims(ctx, conn)
	if err != nil {
		return nil, err
	}
	for _, c := range open {
		lowest, err := c.lowestResource(ctx, conn)
		if err != nil {
			return nil, err
		}
		if lowest != "" {
			all = append(all, lowest)
		}
	}
	return all, nil
}

// whoBlocks returns the hint for a lock timeout.
func whoBlocks(ctx context.Context, conn *sql.Conn, resource string) string {
	all, _ := blockers(ctx, conn) // without the blockers, the hint is only less precise
	var commands []string
	for _, b := range all {
		if b.End != endCommitting && (resource == "" || b.Resource == "" || b.Resource == resource) {
			commands = append(commands, b.End)
		}
	}
	if len(commands) == 0 {
		return "retry; highwater fence status TARGET lists the transactions that can block"
	}
	return "check the transactions that highwater fence status TARGET lists; an administrator can end them with: " +
		strings.Join(commands, " ")
}

// eviction records in the inspection whether eviction is on, and adds a finding with the reason if it is off.
func (v *inspection) eviction() error {
	if v.to.Version == 1 || v.to.Version == 2 {
		v.find(fence.Note, "guard", "version %d cannot evict a stalled holder; reinstall to upgrade", v.to.Version)
		return nil
	}
	galera, err := isGalera(v.ctx, v.conn)
	if err != nil {
		return err
	}
	if galera {
		v.warn("server", "eviction is off, because Galera commits the transaction that runs "+
			"KILL: a stalled holder blocks its successor")
		return nil
	}
	tables, err := noEvictTables(v.ctx, v.conn)
	v.to.Evict = err == nil && len(tables) == 0
	if len(tables) > 0 && tables[0] == "" {
		v.warn("guard", "eviction is off, because the guard was upgraded from before v0.3.0; "+
			"upgrade its writers, then run highwater fence install with --evict")
		tables = tables[1:]
	}
	if len(tables) > 0 {
		v.find(fence.Note, strings.Join(tables, ", "),
			"installed with --no-evict: a stalled holder blocks its successor, in every table of this server")
	}
	return ignore(err, errNoTable)
}

// isGalera reports whether the server is a node of MariaDB Galera Cluster or Percona XtraDB Cluster.
func isGalera(ctx context.Context, q sqlrows.Querier) (bool, error) {
	rows, err := sqlrows.Texts(ctx, q, `SELECT 1
		FROM /*M! information_schema.GLOBAL_VARIABLES */ /*!80000 performance_schema.global_variables */
		WHERE VARIABLE_NAME = 'wsrep_on' AND VARIABLE_VALUE = 'ON' OR VARIABLE_NAME = 'pxc_strict_mode'`)
	return len(rows) > 0, err
}

// noEvictTables lists the tables that were installed with --no-evict. The list begins with "" if eviction is off
// because the guard was upgraded from a release without eviction.
func noEvictTables(ctx context.Context, q sqlrows.Querier) ([]string, error) {
	return sqlrows.Texts(ctx, q,
		"SELECT IF(table_name = '', '', CONCAT(table_schema, '.', table_name)) FROM fence.no_evict ORDER BY 1")
}

// readEvictions sets s.Evictions and s.Blockers.
func (s *State) readEvictions(ctx context.Context, db *sql.DB) error {
	return onSession(ctx, db, DefaultLockTimeout, func(conn *sql.Conn) error {
		err := conn.QueryRowContext(ctx, `SELECT COUNT(DISTINCT session, token) FROM fence.evictions
			WHERE LEFT(resource, 13) <> 'fence-verify/'`).Scan(&s.Evictions)
		if ignore(err, errNoTable) != nil {
			return err
		}
		if s.Blockers, err = blockers(ctx, conn); errorNumber(err) == errNoPrivilege {
			s.Findings = append(s.Findings, fence.Finding{Effect: fence.Note, Subject: "sessions", Text: "blocking " +
				"transactions may be missing here: listing them needs PROCESS and, on MySQL, XA_RECOVER_ADMIN"})
			return nil
		}
		return err
	})
}
