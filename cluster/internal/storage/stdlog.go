package storage

import (
	"log"
	"os"
	"reflect"
)

// raft-wal imports capnslog, whose initialization redirects the standard logger and clears its flags. That would reach
// every program that imports this package, such as the tests of an application that uses client/clienttest. What another
// package has set since then stays.
func init() {
	if reflect.TypeOf(log.Writer()).PkgPath() != "github.com/coreos/pkg/capnslog" {
		return
	}
	log.SetOutput(os.Stderr)
	if log.Flags() == 0 {
		log.SetFlags(log.LstdFlags)
	}
}
