package auth

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/lease"
)

// ParseQuota converts a map such as {"leases": 100}, the form of [Line.Quota], to a quota. field names the parameter in
// the error.
func ParseQuota(field string, limits map[string]int) (lease.Quota, error) {
	var q lease.Quota
	kinds := map[string]*int{
		"leases": &q.Leases, "sessions": &q.Sessions, "waiters": &q.Waiters, "sequences": &q.Sequences,
	}
	for _, kind := range slices.Sorted(maps.Keys(limits)) {
		n := limits[kind]
		if kinds[kind] == nil {
			return q, lease.BadRequest(field, "must limit leases, sessions, waiters or sequences, not %q", kind)
		}
		if n < 1 || n > lease.MaxQuota {
			return q, lease.BadRequest(field, "%s must be from 1 to %d, or omitted for no limit", kind, lease.MaxQuota)
		}
		*kinds[kind] = n
	}
	return q, nil
}

// Quotas returns the limits in force, by the API key's name and then by what is limited, such as "leases". If several
// API keys share a name, it reports the lowest of their limits.
func (k *Keys) Quotas() map[string]map[string]int {
	all := map[string]map[string]int{}
	for _, key := range k.loaded.Load().keys {
		for kind, n := range key.limits {
			if all[key.Name] == nil {
				all[key.Name] = map[string]int{}
			}
			if other, ok := all[key.Name][kind]; !ok || n < other {
				all[key.Name][kind] = n
			}
		}
	}
	return all
}
