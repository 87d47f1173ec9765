// Package proxyuser encodes a lease's name as the user name in the fencing proxy's URL, http://USER:TOKEN@HOST:PORT.
package proxyuser

import (
	"encoding/base64"
	"strings"
)

const (
	// Plain is the user name in a proxy URL that carries a token without its lease's name.
	Plain = "fence"
	// Prefix begins a user name that continues with a lease's encoded name.
	Prefix = Plain + "."
)

// encoding encodes a lease's name for the user part of a URL. Its output needs no percent-escapes, which tools decode
// inconsistently, and has no colon, which would start the password.
var encoding = base64.RawURLEncoding

// For returns the user name for a proxy URL that carries a token of the given resource.
func For(resource string) string { return Prefix + encoding.EncodeToString([]byte(resource)) }

// Resource decodes the resource's name from a proxy URL's user name, which [For] has encoded. named is false if the
// user name contains no resource name. The decoded name is not validated.
func Resource(user string) (name string, named bool, _ error) {
	encoded, named := strings.CutPrefix(user, Prefix)
	if !named {
		return "", false, nil
	}
	decoded, err := encoding.DecodeString(encoded)
	return string(decoded), true, err
}
