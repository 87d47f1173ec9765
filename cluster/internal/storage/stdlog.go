package storage

// Importing raft-wal changes the settings of Go's standard logger. This import restores them.
import _ "github.com/highwater/highwater/cluster/internal/storage/stdlog"
