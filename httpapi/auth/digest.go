package auth

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// Digest identifies the keys in effect, with their names, permissions and quotas. It does not depend on the file's
// comments, order or formatting. It has 32 bits for the whole file, so no key's hash can be recovered from it.
func (k *Keys) Digest() string { return k.loaded.Load().digest }

// digest computes the value of Keys.Digest. It must give the same result in every release, or the nodes would seem to
// differ during an upgrade.
func (t table) digest() string {
	var lines []string
	for c, key := range t {
		var terms []string
		for _, right := range key.rights {
			terms = append(terms, right.String())
		}
		for kind, limit := range key.limits {
			terms = append(terms, fmt.Sprintf("%s=%d", kind, limit))
		}
		slices.Sort(terms)
		fields := append([]string{key.Name, c.issuer, c.subject, c.audience}, slices.Compact(terms)...)
		lines = append(lines, fmt.Sprintf("%x %x", c.sum, fields))
	}
	slices.Sort(lines)
	sum := sha256.Sum256(fmt.Append(nil, lines))
	return fmt.Sprintf("%x", sum[:4])
}
