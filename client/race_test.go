//go:build race

package client_test

import "runtime"

// All timers of a synctest bubble share one context of the race detector, which crashes if two threads use it at once
// (https://go.dev/issue/78156). The detector needs no second thread to find races.
func init() { runtime.GOMAXPROCS(1) }
