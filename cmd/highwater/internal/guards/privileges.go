package guards

import (
	"context"
	"slices"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/printable"
)

// privileges lists what database roles may do with a guard. Each privilege is represented by the warning to show if an
// uninstall takes it away.
type privileges []fence.Finding

// privilegeReader is a guard that grants privileges to roles, as writers or maintainers. If the guard cannot be read,
// the list of privileges is empty.
type privilegeReader interface {
	privileges(ctx context.Context) privileges
}

func (p *privileges) add(roles []string, loss string) {
	for _, role := range roles {
		*p = append(*p, fence.Finding{Effect: fence.Note, Subject: printable.Line(role), Text: printable.Line(loss)})
	}
}

func (p *privileges) addWriters(roles []string) {
	p.add(roles, "can no longer present tokens, so its fenced transactions and seals fail")
}

func (p *privileges) addMaintainers(table string, roles []string) {
	p.add(roles, "is no longer a maintainer of "+table+", so it cannot run maintenance on that table")
}

// without returns the privileges that are not in remaining.
func (p privileges) without(remaining privileges) privileges {
	return slices.DeleteFunc(p, func(f fence.Finding) bool { return slices.Contains(remaining, f) })
}
