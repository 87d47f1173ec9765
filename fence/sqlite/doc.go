// Package sqlite installs, inspects and removes the guard that makes an SQLite database reject stale tokens.
// Go programs write to a guarded database with package fencesqlite.
//
// The guard is a set of tables and triggers, named fence_…, in the file that it protects. It applies to
// every program that writes the file, and needs no running Highwater process.
//
// # How it works
//
// A writer inserts its token into fence_claim, in the same transaction as its writes. A trigger compares the
// token with the resource's high-water mark, and raises the mark if the token is larger. The triggers of a
// guarded table then require a claim that equals the mark, unless one of the table's [Exemptions] applies.
// SQLite has one writer at a time, so the check and the write are atomic.
//
// COMMIT fails until the claim is deleted, so a later transaction cannot reuse it. The triggers reject
// connections whose settings could bypass them or lose a commit; see fencesqlite.Settings.
//
// It is a deferred foreign key that makes COMMIT fail, so repairing another violation in the same transaction can
// cancel it out. The triggers' error messages are fixed texts, which cannot include the mark.
//
// # Limits
//
// SQLite has no users. Anyone who can write the file can drop or disable the triggers, or bypass them with
// incremental blob I/O. [Verify] reports dropped and changed triggers.
//
// A file restored from an older copy has older marks. Call [Raise] before writers open it.
package sqlite
