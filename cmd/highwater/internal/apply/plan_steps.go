package apply

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// Step is a line of a plan. It contains no secret.
type Step struct {
	// Action is update, copy, enable, remove, start, restart or caution.
	Action string `json:"action"`
	Node   string `json:"node,omitempty"`
	Text   string `json:"text"`
}

// steps describes the plan, including the changes of the directory.
func (p plan) steps(f *facts, changes []setup.Change) (steps []Step) {
	add := func(action, node, format string, args ...any) {
		steps = append(steps, Step{action, node, fmt.Sprintf(format, args...)})
	}
	remove := func(all []removal) {
		for _, r := range all {
			if r.replaced {
				add("remove", r.id, "remove %s from the cluster, so that its successor can join", r.id)
			} else {
				add("remove", r.id, "remove %s from the cluster, and disable its service", r.id)
			}
		}
	}
	for _, change := range changes {
		add("update", "", "update %s: %s", change.Path, change.What)
	}
	for _, c := range p.copies {
		if c.isBlank() {
			add("copy", c.id, "copy to %s: %s", c.id, strings.Join(c.names, ", "))
		} else if len(c.names) > 0 {
			add("copy", c.id, "copy to %s: %s", c.id, describe(c.have, c.want, c.names))
		}
	}
	for _, m := range p.enables {
		add("enable", m.id, "enable %s, so that it starts after a reboot", m.id)
	}
	remove(p.evictions)
	for _, m := range slices.Concat(p.together, p.joiners) {
		text := "start " + m.id
		if m.check.installs {
			text = "install the package, and " + text
		}
		if p.forms {
			text += " as part of a NEW CLUSTER"
		}
		add("start", m.id, "%s", text)
	}
	remove(p.removals)
	for _, r := range p.restarts {
		add("restart", r.id, "restart %s, for %s", r.id, strings.Join(r.reasons, ", "))
	}
	if len(p.restarts) > 0 && len(f.machines) == 1 {
		add("caution", "", "caution: the cluster has no other node, so requests pause during the restart")
	}
	if f.RotateCA == setup.Sign {
		add("caution", "", "caution: clients that do not trust the new CA yet will be locked out, and lose their leases")
	}
	return steps
}
