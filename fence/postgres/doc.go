// Package postgres installs, inspects and removes the guard that makes a PostgreSQL database reject late writes.
// Applications write through package fence or fencepgx.
//
// The guard is plain SQL: a schema named fence with one high-water mark per resource, and triggers on each guarded
// table. No Highwater process runs next to the database.
//
// docs/internals/guards.md explains how it works, and how to change its SQL.
//
// # Limits
//
// The guard does not stop superusers, the owner of the schema fence, or anyone who writes the server's files.
// A database restored from a backup has old marks: call [Raise] before writers connect.
package postgres
