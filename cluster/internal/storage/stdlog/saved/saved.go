// Package saved holds the standard logger's settings from before capnslog, a logging library that raft-wal imports,
// replaced them. Package stdlog explains the order of initialization.
package saved

import (
	"io"
	"log"
	_ "net" // delays this package's initialization until just before capnslog's; see package stdlog
	"os"
	"reflect"
)

// The standard logger's settings, as saved before the library capnslog replaced them. On Windows they cannot be saved,
// because capnslog has fewer imports there and is initialized before this package. These variables then keep their
// default values.
var (
	Output io.Writer = os.Stderr
	Flags            = log.LstdFlags
	Prefix string
)

func init() {
	if !Redirected() {
		Output, Flags, Prefix = log.Writer(), log.Flags(), log.Prefix()
	}
}

// Redirected reports whether the standard logger writes to capnslog.
func Redirected() bool {
	output := reflect.TypeOf(log.Writer())
	return output != nil && output.PkgPath() == "github.com/coreos/pkg/capnslog"
}
