package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

func (c *initCommand) update(ctx context.Context, out *streams, request setup.Request) error {
	u, err := setup.Plan(c.Dir, request)
	if err != nil {
		return err
	}
	views, err := askNodes(ctx, u.Access, u.Access.Endpoints)
	if len(u.Dropped) > 0 {
		if err != nil {
			return err
		}
		if err := c.checkDropped(ctx, out, u, views); err != nil {
			return err
		}
	}
	found := compareSettled(ctx, u, c.Forget, views)
	if err != nil {
		found.unknown = []string{errtext.Explain(err)}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := u.Apply(); err != nil {
		return hint.With(err, "%s", cmp.Or(hint.Of(err), "correct that, and run the same command again before you copy anything"))
	}
	for _, warning := range u.Warnings {
		out.note("warning: %s", warning)
	}
	return c.printUpdate(out, u, found)
}

// checkDropped fails unless a majority of the cluster's members stays listed. Otherwise the listed machines could form
// a second cluster, while the others continue as the first.
func (c *initCommand) checkDropped(ctx context.Context, out *streams, u *setup.Update, views []survey.View) error {
	current := currentViews(views)
	if len(current) == 0 {
		return c.confirmUnchecked(ctx, out, u, views)
	}
	for _, v := range current {
		unlisted := slices.DeleteFunc(slices.Clone(v.Nodes), func(n wire.Node) bool { return u.Lists(n.ID, n.ClusterAddr) })
		if listed := len(v.Nodes) - len(unlisted); 2*listed <= len(v.Nodes) {
			return hint.With(fmt.Errorf("a majority of the members must stay listed, but dropping %s leaves %d of %d, "+
				"so a second cluster could form", strings.Join(u.Dropped, ", "), listed, len(v.Nodes)),
				"run highwater node remove before --forget, and move and restart one node at a time; "+
					"to move half of the nodes or more, stop all of them first")
		}
		for _, n := range unlisted {
			moves := slices.ContainsFunc(u.Nodes, func(w setup.Written) bool { return w.ID == n.ID })
			warning := fmt.Sprintf("%s is still a member, but gets no more updates; run: highwater node remove %[1]s", n.ID)
			if !moves && !slices.Contains(u.Warnings, warning) {
				u.Warnings = append(u.Warnings, warning)
			}
		}
	}
	return nil
}

// confirmUnchecked asks the user, unless a failure shows that the cluster runs.
func (c *initCommand) confirmUnchecked(ctx context.Context, out *streams, u *setup.Update, failures []survey.View) error {
	dropped := strings.Join(u.Dropped, ", ")
	var causes []error
	for _, v := range failures {
		cause := fmt.Errorf("%s: %v", v.Endpoint, cmp.Or(v.Err, errNoCluster))
		refusal := fmt.Errorf("cannot ask the cluster before dropping %s: %v", dropped, cause)
		switch {
		case survey.IsRefusal(v.Err):
			return hint.With(refusal, "the nodes must accept the API key in %s; if it is new, first run --update "+
				"without dropping an address, then copy the nodes' directories, and try again", u.OperatorFile)
		case v.FailedOnCertificate() && !slices.Contains(u.Access.Omitted, v.Endpoint):
			return hint.With(refusal, "a server runs there; if its certificate has expired, first run --update --renew "+
				"without dropping an address, and copy; otherwise check the TLS settings in %s; "+
				"only if that server is no node of this cluster, delete its URL from that file", u.OperatorFile)
		}
		causes = append(causes, cause)
	}
	warning := fmt.Sprintf("no node answers, so it is unknown whether a majority of the members stays listed without %s; "+
		"if the cluster still runs there, a second one can form\n%v", dropped, errors.Join(causes...))
	if c.Yes {
		u.Warnings = append(u.Warnings, warning)
		return nil
	}
	warn(out, warning)
	if !isTerminal(os.Stdin) || !isTerminal(out.Err) {
		return lease.BadRequest("--yes", "is required without a terminal, to drop an address while no node answers")
	}
	if !agrees(ctx, out.Err, "Update anyway?") {
		return errors.New("nothing was changed")
	}
	return nil
}

// printUpdate puts the comparison's warning directly above the copy commands, where it cannot scroll away. It goes to
// stderr, so that it is also seen if a script picks those commands from the output.
func (c *initCommand) printUpdate(out *streams, u *setup.Update, found comparison) error {
	warnings := found.warnings(shellPath(c.Dir))
	if out.JSON {
		u.Warnings = append(u.Warnings, warnings...)
		return out.print(struct {
			*setup.Update
			NotCompared []string `json:"not_compared,omitempty"`
		}{u, found.unknown}, nil)
	}
	if err := out.print(nil, func(w io.Writer) { c.printChanges(w, u, found) }); err != nil {
		return err
	}
	for _, warning := range warnings {
		out.note("\nwarning: %s", warning)
	}
	return out.print(nil, func(w io.Writer) { printStepsAfterUpdate(w, u) })
}

func (c *initCommand) printChanges(w io.Writer, u *setup.Update, found comparison) {
	dir := shellPath(c.Dir)
	switch {
	case len(u.Changes) > 0:
		fmt.Fprintln(w, "Changed:")
	case found.differences == nil && found.unknown == nil:
		fmt.Fprintf(w, "Nothing changed: %s is up to date.\n", dir)
	default:
		fmt.Fprintf(w, "Nothing changed in %s.\n", dir)
	}
	for _, change := range u.Changes {
		fmt.Fprintf(w, "  %s: %s\n", change.Path, change.What)
	}
	for _, name := range u.NewKeys {
		fmt.Fprintf(w, "Issued a new %s key. It works once the nodes have their new files.\n", name)
	}
	if found.responded {
		printStep(w, "The update could not compare everything with "+dir+":", found.unknown...)
	} else {
		printStep(w, "The update could not compare any node with "+dir+". If the cluster runs, make sure that this is "+
			"its newest directory:", found.unknown...)
	}
	if copyCommands(u.Nodes) != nil {
		fmt.Fprintf(w, "\nThe copy replaces whatever was edited on the machines, so bring such edits into %s first.\n", dir)
	}
}

// printStepsAfterUpdate gives the copy command for every node, because an earlier change may not have reached its machine.
func printStepsAfterUpdate(w io.Writer, u *setup.Update) {
	printStep(w, "Copy each node's files to its machine:", copyCommands(u.Nodes)...)
	printStart(w, slices.DeleteFunc(slices.Clone(u.Nodes), func(n setup.Written) bool { return !slices.Contains(u.Added, n.ID) }))
	if len(u.Restart) == 0 {
		fmt.Fprintln(w, "\nNo node needs a restart for this update.")
	} else {
		fmt.Fprintf(w, "\nThen restart these nodes, one at a time, and check the cluster after each: %s\n", strings.Join(u.Restart, ", "))
	}
	fmt.Fprintln(w, "Your own edits of a node's settings, and an earlier change of its address, take effect when it restarts.")
	printCheck(w, u.OperatorFile)
	if len(u.Added)+len(u.Dropped) > 0 {
		fmt.Fprintln(w, "\nAlso update the cluster's DNS name, its load balancer, or your clients' endpoints.")
	}
}
