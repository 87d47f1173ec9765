// Package saved holds the standard logger's settings from before capnslog replaced them. Package stdlog explains the
// order of initialization.
package saved

import (
	"io"
	"log"
	_ "net" // imported for the order of initialization
	"os"
	"reflect"
)

// The standard logger's settings, as saved before capnslog replaced them. On Windows, capnslog has fewer imports and is
// initialized before this package, so these variables keep their default values.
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
