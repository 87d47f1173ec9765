// Package fence carries a lease's fencing token in a context, presents it to a guard, and translates the guard's
// rejections into Go errors.
//
// A guard runs in or in front of a store. It keeps each resource's high-water mark, the largest token that it has
// accepted, and rejects lower tokens. For PostgreSQL, [InTx] runs
//
//	SELECT fence.enter('invoices/B-1042', 42, 'worker-7'); UPDATE …
//
// in one transaction, which fails if the mark is above 42, whatever the writer believes about its lease.
//
// # Packages
//
// This package and the guards below are for users. Applications import a package in the middle column. Those on the
// right do from Go what the highwater fence commands do.
//
//	Store            Write with               Install and inspect with
//	PostgreSQL       fence, fence/fencepgx    fence/postgres
//	MySQL, MariaDB   fence/fencemysql         fence/mysql
//	SQLite           fence/fencesqlite        fence/sqlite
//	Redis, Valkey    fence/fenceredis         fence/redis
//	S3               fence/s3                 fence/s3
//	local files      fence/files              fence/files
//	HTTP services    fence/fencehttp          fence/fencehttp
//
// Package fence/conform is the machinery behind highwater fence verify, and is not meant for applications.
//
// # Seal before reading
//
// Call [Seal] after acquiring a lease and before reading the resource. Until the guard has seen the new token it
// accepts the previous holder's writes, and a write that lands between the new holder's read and write is lost.
//
// # Errors
//
//   - [ErrFenced]: another holder has taken over. Stop working: the token will never be accepted again. The
//     context from [WithToken] is cancelled with this error as its cause.
//   - [ErrBusy]: an older token's write is in progress. Nothing was written; retry with the same token.
//   - [ErrEvicted]: the database session ended, as it does when a newer token evicts a stalled transaction.
//   - [ErrNoToken]: the write had no token for its resource. Fix the writer.
//
// # Limits
//
// Tokens order writers; they do not authenticate them. Rejecting a write does not undo side effects elsewhere,
// such as a sent email.
package fence
