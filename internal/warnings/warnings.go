// Package warnings words the warning that every healthy node repeats about its cluster, and finds it in the reasons of
// v0.6.0 and older, which have no field for it.
package warnings

import "strings"

// SeeUnprotected refers an operator to the manual.
const SeeUnprotected = "see Tokens are not protected in docs/incidents.md"

const unprotectedPrefix = "tokens are not protected against a rollback of storage: "

// Unprotected returns the warning that a rollback of storage could repeat tokens.
func Unprotected(why string) string { return unprotectedPrefix + why + "; " + SeeUnprotected }

// Split separates a node's reason into the part about that node, and the warning about the cluster. Either may be empty.
func Split(reason string) (own, shared string) {
	before, rest, _ := strings.Cut(reason, unprotectedPrefix)
	why, after, found := strings.Cut(rest, SeeUnprotected)
	if !found {
		return reason, ""
	}
	return strings.Trim(strings.TrimSuffix(before, "; ")+after, "; "), unprotectedPrefix + why + SeeUnprotected
}
