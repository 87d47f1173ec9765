//go:build !unix

package direct

import "net"

// canPeek is false where only a blocking read can notice that a connection was closed.
const canPeek = false

func isQuiet(net.Conn) bool { return false }
