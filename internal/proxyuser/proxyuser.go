// Package proxyuser names a lease in the user of the fencing proxy's URL, http://USER:TOKEN@HOST:PORT.
package proxyuser

import (
	"encoding/base64"
	"strings"
)

const (
	// Plain is the user that names no lease.
	Plain = "fence"
	// Prefix precedes a lease's encoded name.
	Prefix = Plain + "."
)

// encoding needs no escapes in a URL, because tools disagree about decoding escapes. It also hides a colon, which would
// end the user.
var encoding = base64.RawURLEncoding

// For returns the user that names a lease.
func For(resource string) string { return Prefix + encoding.EncodeToString([]byte(resource)) }

// Resource is the inverse of [For]. The name that it returns is unchecked.
func Resource(user string) (name string, named bool, _ error) {
	encoded, named := strings.CutPrefix(user, Prefix)
	if !named {
		return "", false, nil
	}
	decoded, err := encoding.DecodeString(encoded)
	return string(decoded), true, err
}
