// Package auth implements API keys, workload identities, their permissions and the auth file.
//
// The package is machinery of the server. Its API can change in any release. Use the command highwater key instead.
package auth

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/lease"
)

// Verb is the kind of access that a permission gives.
type Verb string

// The verbs.
const (
	Read     Verb = "read"     // leases, tokens, queues, sequences, events
	Lease    Verb = "lease"    // acquire, renew, release; includes read
	Sequence Verb = "sequence" // allocate and start; includes read
	Operate  Verb = "operate"  // revoke, move the leader, act on other API keys' leases; includes read
	Admin    Verb = "admin"    // membership, backup, restore, floor, recovery; reads and starts sequences
)

var verbs = []Verb{Read, Lease, Sequence, Operate, Admin}

// Right is a permission, written VERB:PREFIX. The prefix is an exact name, ends in "/" to cover all names below it, or
// is "*" for all names. The admin permission does not apply to names, and always has "*".
type Right struct {
	Verb   Verb
	Prefix string
}

func (r Right) String() string { return string(r.Verb) + ":" + r.Prefix }

// ParseRight reads VERB:PREFIX. field names the parameter in the error.
func ParseRight(field, s string) (Right, error) {
	verb, prefix, _ := strings.Cut(s, ":")
	r := Right{Verb(verb), prefix}
	if !slices.Contains(verbs, r.Verb) {
		return Right{}, lease.BadRequest(field,
			"must be VERB:PREFIX (read, lease, sequence, operate or admin), not %q", s)
	}
	if prefix == "*" {
		return r, nil
	}
	if r.Verb == Admin {
		return Right{}, lease.BadRequest(field, "must be admin:*, not %q", s)
	}
	// A prefix such as "invoices*" is rejected, because it looks like a pattern but would match only that name.
	if err := lease.CheckName(field, strings.TrimSuffix(prefix, "/")); err != nil || strings.Contains(prefix, "*") {
		return Right{}, lease.BadRequest(field, "prefix %q must end in \"/\", be an exact name, or be *", prefix)
	}
	return r, nil
}

// coversAll reports whether the permission applies to every name that begins with prefix.
func (r Right) coversAll(prefix string) bool {
	return r.Prefix == "*" || strings.HasSuffix(r.Prefix, "/") && strings.HasPrefix(prefix, r.Prefix)
}
