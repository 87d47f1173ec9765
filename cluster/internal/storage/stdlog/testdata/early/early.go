// Package early stands for an application's package that configures the standard logger before capnslog is initialized.
package early

import (
	"log"
	"strings"
)

// Output receives the log.
var Output strings.Builder

func init() {
	log.SetOutput(&Output)
	log.SetFlags(log.Lshortfile)
	log.SetPrefix("app: ")
}
