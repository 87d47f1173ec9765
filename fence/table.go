package fence

import "time"

// TableOptions selects a table to guard in PostgreSQL, MariaDB or MySQL. Table and Resource are required, unless
// Cooperative is set. Each installation replaces the table's earlier options, except those in Keep. Packages
// fence/postgres and fence/mysql call this type InstallOptions, and document what is specific to their database.
type TableOptions struct {
	// Table is the table's name as in SQL: invoices or billing.invoices, quoted if necessary.
	Table string
	// Resource is a deterministic SQL expression over one row that equals the lease name: 'invoices/' || id.
	Resource string
	// Writers are the roles that may call fence.enter; "public" is every role. The default is every role that may
	// write to the table.
	Writers []string
	// Mode defaults to [Enforce].
	Mode Mode
	// LockTimeout limits how long fence.enter waits for an older token's transactions, and how long the installation
	// waits for the table's writers. It is at most 24h, and applies to all tables that share marks.
	LockTimeout time.Duration
	// NoEvict turns eviction off: a newer token only waits for an older token's transaction, and never ends its
	// session. Resources span tables, so this applies to all tables that share marks while any of them has it.
	NoEvict bool
	// Evict turns eviction on for a guard that was upgraded from before v0.3.0. Such an upgrade leaves it off, because
	// older writers may not survive an eviction. Other guards evict by default. It excludes NoEvict.
	Evict bool

	// Columns, if not empty, lets an UPDATE run without a token if it changes neither these columns nor the resource
	// name. See [Exemptions].
	Columns []string
	// AllowInsert lets an INSERT run without a token if its resource has no mark yet.
	AllowInsert bool
	// Maintainers are the roles that may write without tokens after calling fence.maintenance with a reason.
	Maintainers []string

	// NoTransaction makes Plan return SQL that a migration tool can run in its own transaction or connection. It omits
	// BEGIN and COMMIT on PostgreSQL, and DELIMITER lines on MariaDB and MySQL. Install ignores it.
	NoTransaction bool

	// Operations, if not nil, names which of "insert", "update" and "delete" need a token. See [Exemptions].
	Operations []string

	// Cooperative installs only the marks and the means to present a token, and touches no table. A stale token is
	// rejected, but a write without a token is not checked. It excludes Table, Resource, Mode and the exemptions.
	// Writers are added to the writers of earlier cooperative installations; the installing role is always a writer.
	Cooperative bool

	// Keep names the options that keep their values from the earlier installation. The command line keeps every option
	// that it is not given.
	Keep Keep
}

// Exemptions are the writes to a guarded table that need no token.
type Exemptions struct {
	// Columns, if not empty, exempts an UPDATE that changes neither these columns nor the resource name.
	Columns []string `json:"columns,omitempty"`
	// AllowInsert exempts an INSERT whose resource has no mark yet.
	AllowInsert bool `json:"allow_insert,omitempty"`
	// Maintainers are the roles that may write without tokens after calling fence.maintenance with a reason.
	Maintainers []string `json:"maintainers,omitempty"`
	// Operations, if not nil, names which of "insert", "update" and "delete" need a token, in any letter case. The
	// others are exempt. It must not be empty. Columns requires "update", and AllowInsert requires "insert".
	Operations []string `json:"operations,omitempty"`
}

// MaintenanceRecord is one entry of an SQL guard's maintenance log.
type MaintenanceRecord struct {
	Role   string    `json:"role"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
}

// UninstallScript selects what the script from a SQL guard's PlanUninstall removes: a table's guard, the cooperative
// guard, or both. The script keeps the marks. It needs a guard in the database, and skips what the guard does not list.
type UninstallScript struct {
	// Table is the name under which the table was installed. The table itself may be gone.
	Table       string
	Cooperative bool
	// NoTransaction asks for a script that a migration tool can run in its own transaction or connection. It omits
	// BEGIN and COMMIT on PostgreSQL and SQLite, and DELIMITER lines on MariaDB and MySQL.
	NoTransaction bool
}
