// Package mysql installs, inspects and removes the guard that makes a MariaDB or MySQL database reject stale
// tokens. Go programs write to a guarded database with package fencemysql.
//
// The guard is a database named fence, which holds one high-water mark per resource and the procedures that
// check tokens, plus triggers on the guarded tables. It needs no running Highwater process. Both servers use
// the same SQL, with version comments where they differ.
//
// docs/internals/guards.md explains how it works, and how to change its SQL.
//
// # Limits
//
// Neither server has DDL triggers. An account with DROP, ALTER or TRIGGER on a guarded table can truncate it or
// drop its triggers; [Verify] lists such accounts. Foreign key actions fire no triggers, so [Install] rejects
// tables in which they could change guarded data. Administrators, direct file access and replicated changes
// are not checked.
//
// A database restored from an older backup has older marks. Call [Raise] before writers connect.
package mysql
