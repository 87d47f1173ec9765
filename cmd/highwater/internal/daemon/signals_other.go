//go:build !unix

package daemon

import "os"

var outputSignals, userSignals []os.Signal
