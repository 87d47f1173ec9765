//go:build unix

// Package files rejects late writes to files in a local directory, for writers that use [Dir].
//
// Each resource has a data file, a mark and a lock. A writer takes the lock (flock), compares its token, fsyncs the
// raised mark, and then replaces the data by an atomic rename. A crash can leave old data under a new mark, but
// never the reverse. Readers need no lock or token.
//
// These files are in data/, marks/ and locks/. A mark has the token and its holder, and raising it costs one extra
// durable write. fence.json has the minimum mark, and is required for writes. resets.json is the record of resets.
//
// The directory's owner and root can bypass the guard; [Status] reports whether other users can. Network and
// case-insensitive file systems are not supported.
package files
