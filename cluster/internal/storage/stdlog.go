package storage

import _ "github.com/highwater/highwater/cluster/internal/storage/stdlog" // undoes what raft-wal does to package log
