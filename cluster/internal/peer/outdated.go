package peer

import (
	"cmp"
	"fmt"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/internal/version"
)

// A node of a release before version.Oldest lacks rules that this release relies on. Neither end of a connection
// accepts such a node, and its reports are not used, so it is treated like a node beyond a partition. The feature level
// then stays as it is, which keeps every data directory readable by the old binary.

// outdatedError refuses a node whose release is too old.
type outdatedError struct{ node, version string }

func (e outdatedError) Error() string {
	return fmt.Sprintf("%s runs %s, which is older than %s; %s",
		e.node, cmp.Or(e.version, "an unknown version"), version.Oldest, version.UpgradeAdvice)
}

// checkRelease returns an outdatedError if s is from a node whose release is too old. A version that is not a release
// number counts as too old, because the first two releases report whatever text their build has set.
//
// If this node's own version is not a release number, as in some programs that embed a node, it refuses no peer.
func (n *Network) checkRelease(s Status) error {
	if version.TooOld(s.Version) && !version.TooOld(n.cfg.Version) {
		return outdatedError{member.NodeID(s.ServerID), s.Version}
	}
	return nil
}

// explainRefusal returns the Status that this node sends to a member whose release is too old. The error why becomes
// its Reason, so that the old member shows that advice in its own list of nodes. The Status has no log, state or
// feature level, so the old member cannot base any decision on it.
func (n *Network) explainRefusal(own member.Identity, why error) Status {
	s := n.self(own)
	s.FeatureLevel, s.Initial, s.Reason = 0, nil, why.Error()
	return s
}
