// Package stdlog restores Go's standard logger. raft-wal imports capnslog, whose initialization replaces that logger's
// output, flags and prefix. That would reach the tests of every application that uses client/clienttest.
//
// An application may configure the logger in any package, so its settings must be saved just before capnslog is
// initialized, and restored just afterwards. Go always initializes the first package, by import path, whose imports are
// initialized. The last imports of capnslog to be initialized are net and log/syslog, which gives this order:
//
//	net, saved, log/syslog, capnslog, stdlog
//
// Any further import, here or in package saved, can change that order.
package stdlog

import (
	"log"
	_ "log/syslog" // makes Go initialize this package after capnslog; see the package comment

	"github.com/highwater/highwater/cluster/internal/storage/stdlog/saved"
)

func init() {
	if saved.Redirected() {
		log.SetOutput(saved.Output)
		log.SetFlags(saved.Flags)
		log.SetPrefix(saved.Prefix)
	}
}
