package setup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/quorum"
)

var errNoCluster = errors.New("the node belongs to no cluster yet")

// CheckDropped fails unless a majority of the cluster's members stays in HIGHWATER_INITIAL_CLUSTER after the update.
// Otherwise the listed machines could form a second cluster, while the others continue as the first. If no node
// responds, it returns a warning that the user must confirm.
func (u *Update) CheckDropped(views []survey.View) (doubt string, _ error) {
	current := currentViews(views)
	if len(current) == 0 {
		return u.checkDroppedWithoutViews(views)
	}
	for _, v := range current {
		unlisted := slices.DeleteFunc(slices.Clone(v.Nodes), func(n wire.Node) bool { return u.Lists(n.ID, n.ClusterAddr) })
		if listed := len(v.Nodes) - len(unlisted); listed < quorum.Of(len(v.Nodes)) {
			return "", hint.With(fmt.Errorf("a majority of the members must stay listed, but dropping %s leaves %d of %d, "+
				"so a second cluster could form", strings.Join(u.Dropped, ", "), listed, len(v.Nodes)),
				"run highwater node remove before --forget, and move and restart one node at a time; "+
					"to move half of the nodes or more, stop all of them first")
		}
		for _, n := range unlisted {
			moves := slices.ContainsFunc(u.Nodes, func(w Written) bool { return w.ID == n.ID })
			warning := fmt.Sprintf("%s is still a member, but gets no more updates; run: highwater node remove %[1]s", n.ID)
			if !moves && !slices.Contains(u.Warnings, warning) {
				u.Warnings = append(u.Warnings, warning)
			}
		}
	}
	return "", nil
}

// checkDroppedWithoutViews judges an update that drops addresses from HIGHWATER_INITIAL_CLUSTER, when no node could be
// asked about the members. It returns an error if one of the failures shows that the cluster still runs, as a rejected
// API key does. Otherwise it returns a warning.
func (u *Update) checkDroppedWithoutViews(failures []survey.View) (warning string, _ error) {
	dropped := strings.Join(u.Dropped, ", ")
	var causes []error
	for _, v := range failures {
		cause := fmt.Errorf("%s: %v", v.Endpoint, cmp.Or(v.Err, errNoCluster))
		refusal := fmt.Errorf("cannot ask the cluster before dropping %s: %v", dropped, cause)
		switch {
		case survey.IsRefusal(v.Err):
			return "", hint.With(refusal, "the nodes must accept the API key in %s; if it is new, first run --update "+
				"without dropping an address, then copy the nodes' directories, and try again", u.OperatorFile)
		case v.FailedOnCertificate() && !slices.Contains(u.Access.Omitted, v.Endpoint):
			return "", hint.With(refusal, "a server runs there; if its certificate has expired, first run --update --renew "+
				"without dropping an address, and copy; otherwise check the TLS settings in %s; "+
				"only if that server is no node of this cluster, delete its URL from that file", u.OperatorFile)
		}
		causes = append(causes, cause)
	}
	return fmt.Sprintf("no node answers, so it is unknown whether a majority of the members stays listed without %s; "+
		"if the cluster still runs there, a second one can form\n%v", dropped, errors.Join(causes...)), nil
}
