package guards

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// LastToken asks a cluster for the last token that it has issued.
type LastToken func(context.Context) (lease.Token, error)

// Unissued lists a guard's marks that are above the cluster's last token, and so make the guard reject valid tokens. It
// omits a mark that equals the last token + 1. fence raise --from-authority sets such marks, and the next token is
// accepted.
type Unissued struct {
	LastToken lease.Token `json:"last_token"`
	// Highest is the highest of the marks, or 0 if there are none.
	Highest lease.Token `json:"highest"`
	// Marks are sorted by resource name. If the minimum mark is among them, it has an empty name and comes first.
	Marks []fence.NamedMark `json:"marks"`
}

// unissued returns the marks that the cluster has never issued. It asks for the last token again after listing the
// marks. Otherwise a token issued in between would look wrong, and lowering its mark would let a late write through.
func (t Target) unissued(ctx context.Context, lastToken LastToken) (u Unissued, err error) {
	if u.LastToken, err = lastToken(ctx); err != nil {
		return u, err
	}
	u.Marks, err = use(ctx, t, func(g guard) ([]fence.NamedMark, error) { return g.above(ctx, u.LastToken+1) })
	if err != nil || len(u.Marks) == 0 {
		return u, err
	}
	if u.LastToken, err = lastToken(ctx); err != nil {
		return Unissued{}, err
	}
	u.keep(func(m fence.NamedMark) bool { return m.Token > u.LastToken+1 })
	slices.SortFunc(u.Marks, func(a, b fence.NamedMark) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Token, b.Token))
	})
	u.Marks = slices.Compact(u.Marks) // remove duplicates: listing the marks can return a mark twice
	return u, nil
}

func (u *Unissued) keep(wanted func(fence.NamedMark) bool) {
	u.Marks = slices.DeleteFunc(u.Marks, func(m fence.NamedMark) bool { return !wanted(m) })
	u.Highest = 0
	for _, m := range u.Marks {
		u.Highest = max(u.Highest, m.Token)
	}
}

// Unissued returns the marks that the cluster has never issued, or nil. With a resource, it considers only that
// resource's mark and the minimum mark. For a proxy that does not list its marks, it returns only the highest mark.
func (t Target) Unissued(ctx context.Context, resource string, lastToken LastToken) (*Unissued, error) {
	u, err := t.unissued(ctx, lastToken)
	switch {
	case errors.Is(err, errUnlisted) && resource == "":
		if u.Highest, err = t.Floor(ctx); err == nil {
			u.LastToken, err = lastToken(ctx)
		}
	case errors.Is(err, errUnlisted):
		var m Mark
		if m, err = t.Mark(ctx, resource); err == nil {
			u.Highest = lease.Token(m.Number)
			u.LastToken, err = lastToken(ctx)
		}
	case resource != "":
		u.keep(func(m fence.NamedMark) bool { return m.Resource == resource || m.Resource == "" })
	}
	if err != nil || u.Highest <= u.LastToken+1 {
		return nil, err
	}
	return &u, nil
}

// shownUnissued is the most marks that the warning about unissued marks lists.
const shownUnissued = 10

// Print writes a warning, unless u is nil.
func (u *Unissued) Print(w io.Writer) {
	if u == nil {
		return
	}
	header := fmt.Sprintf("warning: this cluster never issued marks up to %d; its last token is %d, so its "+
		"holders are rejected", u.Highest, u.LastToken)
	printRows(w, header, u.Marks[:min(len(u.Marks), shownUnissued)], markRow)
	if more := len(u.Marks) - shownUnissued; more > 0 {
		fmt.Fprintf(w, "  and %d more\n", more)
	}
	fmt.Fprintf(w, "if this cluster was restored or rebuilt, run: highwater floor --at-least %d\n", u.Highest)
	fmt.Fprintln(w, "if they came from another cluster or a mistake, run: highwater fence reset TARGET --from-authority")
}

func markRow(m fence.NamedMark) []any {
	return []any{"  " + cmp.Or(m.Resource, "(names without a mark)"), m.Token}
}

// Reset is the plan or the result of fence reset.
type Reset struct {
	Authority string `json:"authority"`
	Unissued
	To      lease.Token `json:"to"`
	Applied bool        `json:"applied"`
	// Skipped counts the marks that changed during the reset, and were left alone.
	Skipped int `json:"skipped,omitzero"`
	// Minimum is set if a reset of one resource finds that the guard's minimum mark, which applies to every resource,
	// is also too high. It is the value of that mark, which this reset does not lower.
	Minimum lease.Token `json:"minimum,omitzero"`
}

// PlanReset returns what [Target.Reset] would lower: one resource's mark, or all if resource is empty.
func (t Target) PlanReset(ctx context.Context, resource, authority string, lastToken LastToken) (Reset, error) {
	u, err := t.unissued(ctx, lastToken)
	r := Reset{Authority: authority, Unissued: u, To: u.LastToken + 1}
	if resource != "" {
		if len(r.Marks) > 0 && r.Marks[0].Resource == "" {
			r.Minimum = r.Marks[0].Token
		}
		r.keep(func(m fence.NamedMark) bool { return m.Resource == resource })
	}
	return r, err
}

// Reset carries out a plan. If the cluster's tokens have meanwhile reached one of the lowered marks, that token may be
// in use, so Reset raises the mark again.
func (t Target) Reset(ctx context.Context, r Reset, lastToken LastToken) (Reset, error) {
	r.Applied = true
	if len(r.Marks) == 0 {
		return r, nil
	}
	lowered, err := use(ctx, t, func(g guard) ([]fence.NamedMark, error) {
		return g.reset(ctx, fence.Reset{Marks: r.Marks, To: r.To, Authority: r.Authority})
	})
	if len(lowered) == 0 && err != nil {
		return r, err
	}
	last, asked := lastToken(ctx)
	if asked != nil {
		return r, errors.Join(err, fmt.Errorf("%d marks were lowered to %d, but the cluster could not be asked "+
			"whether it has issued one of them meanwhile: %w", len(lowered), r.To, asked))
	}
	stay := map[fence.NamedMark]bool{}
	for _, m := range lowered {
		if stay[m] = m.Token > last; !stay[m] {
			_, raised := t.Raise(ctx, m.Resource, m.Token)
			err = errors.Join(err, raised)
		}
	}
	planned := len(r.Marks)
	r.keep(func(m fence.NamedMark) bool { return stay[m] })
	r.Skipped = planned - len(r.Marks)
	if err != nil {
		err = fmt.Errorf("stopped after lowering %d of %d marks: %w", len(lowered), planned, err)
	}
	return r, err
}

// Print writes the plan or the result.
func (r Reset) Print(w io.Writer) {
	fmt.Fprintf(w, "asked %s: its last token is %d\n", r.Authority, r.LastToken)
	switch {
	case len(r.Marks) == 0 && r.Skipped == 0:
		fmt.Fprintf(w, "nothing to lower to %d\n", r.To)
	case r.Applied:
		printRows(w, fmt.Sprintf("lowered to %d:", r.To), r.Marks, markRow)
	default:
		printRows(w, fmt.Sprintf("would lower to %d:", r.To), r.Marks, markRow)
		fmt.Fprintln(w, "nothing was changed; check that this is the cluster of all writers, then add --yes")
		fmt.Fprintf(w, "if it was restored or rebuilt, run this instead: highwater floor --at-least %d\n", r.Highest)
	}
	if r.Skipped > 0 {
		fmt.Fprintf(w, "marks that changed meanwhile and were left alone: %d; run the command again\n", r.Skipped)
	}
	if r.Minimum > 0 {
		fmt.Fprintf(w, "warning: the minimum mark %d is too high as well; omit --resource to lower it\n", r.Minimum)
	}
}
