// Package sqlite installs, inspects and removes the guard that makes an SQLite database reject stale tokens.
// Go programs write to a guarded database with package fencesqlite.
//
// The guard is a set of tables and triggers, named fence_…, in the file that it protects. It applies to
// every program that writes the file, and needs no running Highwater process.
//
// docs/internals/guards.md explains how it works, and how to change its SQL.
//
// # Limits
//
// SQLite has no users. Anyone who can write the file can drop or disable the triggers, or bypass them with
// incremental blob I/O. [Verify] reports dropped and changed triggers.
//
// A file restored from an older copy has older marks. Call [Raise] before writers open it.
package sqlite
