// Package postgres installs, inspects and removes the guard that makes a PostgreSQL database reject late writes.
// Applications write through package fence or fencepgx.
//
// The guard is plain SQL: a schema named fence with one high-water mark per resource, and triggers on each guarded
// table. No Highwater process runs next to the database.
//
// # How it works
//
// fence.enter compares a token with the resource's mark, raises the mark for a higher token, and locks it until the
// transaction ends. The check and the write are therefore atomic. A row trigger then requires a claim, made in the
// same transaction, that equals the mark.
//
// A higher token waits for the open transactions of the older one, for at most [InstallOptions.LockTimeout].
// Further transactions of the older token queue behind it. After 2 seconds it ends the sessions that it waits for,
// if its own role may, unless the guard was installed with [InstallOptions.NoEvict].
//
// A committing session is spared: it may be waiting for a synchronous replica, and ending it would make a write
// visible that a failover could still lose. The server can end only a session, not one transaction, so that check can
// race with the holder's commit.
//
// fence.enter_many claims in a fixed order, which prevents deadlocks between its calls. An operation that is exempt
// runs no trigger.
//
// Above READ COMMITTED, the guard checks the snapshot precisely for a transaction's first 15 claims only. Creating a
// mark has two costs there. SERIALIZABLE tracks the search for a missing row by index page, so similar names
// conflict. The transaction also locks the one row of fence.settings, to detect a change since its snapshot, so N
// concurrent ones create about N multixact members each.
//
// # Limits
//
// The guard does not stop superusers, the owner of the schema fence, or anyone who writes the server's files.
// A database restored from a backup has old marks: call [Raise] before writers connect.
package postgres
