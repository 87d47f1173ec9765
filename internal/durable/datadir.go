package durable

import "errors"

// ErrInUse means that another process has locked a data directory. It is no sign that the data is corrupt.
var ErrInUse = errors.New("is in use by another process")

// A recovery sets a node's files aside in one of these subdirectories of its data directory. It uses OwnLostAndFound if
// it may not write to LostAndFound.
const (
	LostAndFound    = "lost+found"
	OwnLostAndFound = "lost+found.highwater"
)

// IsSetAside reports whether a node ignores this entry of its data directory.
func IsSetAside(name string) bool { return name == LostAndFound || name == OwnLostAndFound }
