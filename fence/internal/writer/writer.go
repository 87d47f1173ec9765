// Package writer holds what the helpers for guarded writes have in common.
package writer

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// Check validates a token before it is presented to a guard.
func Check(t fence.Token) error {
	if err := lease.CheckName("resource", t.Resource); err != nil {
		return err
	}
	if t.Holder != "" {
		if err := lease.CheckHolder("holder", t.Holder); err != nil {
			return err
		}
	}
	return lease.CheckToken("token", lease.Token(t.Number))
}

// EachToken presents the tokens of ctx one by one, and passes the first error through fence.Check. It returns
// fence.ErrNoToken if ctx has none.
func EachToken(ctx context.Context, present func(fence.Token) error) error {
	tokens := fence.Tokens(ctx)
	if len(tokens) == 0 {
		return fence.ErrNoToken
	}
	for _, t := range tokens {
		if err := present(t); err != nil {
			return fence.Check(ctx, err)
		}
	}
	return nil
}

// maxFileName limits the length of an encoded resource name, in bytes. It leaves room for a prefix within the 255 bytes
// that most file systems, and S3 gateways to them, allow.
const maxFileName = 200

// FileName encodes a resource for a file name or an object key. It percent-encodes everything except letters, digits,
// "-", "_" and dots after the first byte. A long name ends in "~" and a hash. Stored marks depend on this encoding.
func FileName(resource string) string {
	var b strings.Builder
	for i := range len(resource) {
		c := resource[i]
		alphanumeric := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if alphanumeric || c == '-' || c == '_' || c == '.' && i > 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	name := b.String()
	if len(name) <= maxFileName {
		return name
	}
	sum := sha256.Sum256([]byte(resource))
	return fmt.Sprintf("%s~%x", name[:maxFileName-1-2*len(sum)], sum)
}
