package version

import (
	"fmt"
	"slices"
)

// Oldest is the oldest release that may run together with this one, as a node, command or proxy. Raise it only when
// staying compatible with that release would need extra code. It does not limit stored data, which this release opens
// whichever release wrote it, and it does not limit client libraries.
const Oldest = "v0.18.0"

// UpgradeAdvice names the two ways to upgrade a cluster that is older than Oldest.
const UpgradeAdvice = "either stop all nodes and then start them on " + Number +
	", or upgrade them one at a time to " + Oldest + " first, as its manual says"

// TooOld reports whether v, such as "v0.14.0", is older than Oldest. It ignores a suffix such as "+1a2b3c4". Text that
// is not a version counts as too old, and so does "".
func TooOld(v string) bool { return slices.Compare(Numbers(v), Numbers(Oldest)) < 0 }

// Numbers returns the major, minor and patch numbers, or nil if v is not a version.
func Numbers(v string) []uint {
	n := make([]uint, 3)
	if _, err := fmt.Sscanf(v, "v%d.%d.%d", &n[0], &n[1], &n[2]); err != nil {
		return nil
	}
	return n
}
