package conform

import (
	"context"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// state is a resource's value and mark.
type state struct {
	value string
	mark  fence.Mark
}

// writtenBy returns the state after a write of value with a token.
func writtenBy(t fence.Token, value string) state { return state{value, fence.Mark{Number: t.Number}} }

// matches reports whether s has the value and the mark of want. It ignores the mark's holder, and treats numbers such
// as 1001 and 1001.00 as equal.
func (s state) matches(want state) bool {
	return equal(s.value, want.value) && s.mark.Number == want.mark.Number
}

func (s state) String() string {
	if s.value == "" {
		return fmt.Sprintf("no value, mark %d", s.mark.Number)
	}
	return fmt.Sprintf("value %s, mark %d", quote(s.value), s.mark.Number)
}

// quote formats a value for a report: on one line, truncated, and without the newline that a command prints.
func quote(value string) string {
	value = strings.TrimSuffix(value, "\n")
	text := strconv.Quote(value)
	if text == `"`+value+`"` && !strings.ContainsAny(value, " ,") && value != "" {
		text = value
	}
	return truncate(text, maxQuotedValue)
}

func truncate(text string, limit int) string {
	if len(text) > limit {
		return strings.ToValidUTF8(text[:limit], "") + "…"
	}
	return text
}

func (r *run) read(resource string) string {
	return must(r, func() (string, error) {
		value, err := r.target.Read(r.ctx, resource)
		return value, unreadable("value", resource, err)
	})
}

func (r *run) mark(resource string) fence.Mark {
	return must(r, func() (fence.Mark, error) {
		mark, err := r.target.Mark(r.ctx, resource)
		return mark, unreadable("mark", resource, err)
	})
}

func unreadable(what, resource string, err error) error {
	if err != nil {
		return fmt.Errorf("the %s of %s cannot be read: %w", what, resource, err)
	}
	return nil
}

// observe reads a resource's state.
func (r *run) observe(resource string) state {
	s := state{r.read(resource), r.mark(resource)}
	r.observed[resource] = s.value
	return s
}

// expectUndisturbed reads a resource's state, and expects its value to be unchanged since the previous read. This finds
// a write path that reports a rejection, but writes later anyway.
func (r *run) expectUndisturbed(resource string) state {
	last, known := r.observed[resource]
	now := r.observe(resource)
	if known && now.value != last {
		r.record(Result{Case: caseLateWrite, What: "no delayed or outside write", Expected: "value " + quote(last),
			Seen: now.String()})
	}
	return now
}

// expectWrite expects a write to the token's resource to be accepted and stored.
func (r *run) expectWrite(number int, path, what string, token fence.Token) {
	r.expectUndisturbed(token.Resource)
	value := r.newValue()
	err := r.write(path, token.Resource, value, token)
	r.expectState(number, path, withTokens(what, token), token.Resource, err, writtenBy(token, value))
}

// expectRejection expects a write to be rejected and to change nothing.
func (r *run) expectRejection(number int, path, what, resource string, tokens ...fence.Token) {
	value := r.newValue()
	r.expectUnchanged(number, path, withTokens(what, tokens...), resource, func() error {
		return r.write(path, resource, value, tokens...)
	})
}

// withTokens appends each token's number to the description what, unless the description already contains it.
func withTokens(what string, tokens ...fence.Token) string {
	for _, t := range tokens {
		if number := strconv.FormatInt(t.Number, 10); !strings.Contains(what, number) {
			what += " (" + number + ")"
		}
	}
	return what
}

// expectState expects an operation that returned err to have succeeded, and to have left the state want.
func (r *run) expectState(number int, path, what, resource string, err error, want state) {
	after := r.observe(resource)
	r.record(Result{Case: number, Path: path, What: what, Expected: "accepted, " + want.String(),
		Seen: verdict(err) + ", " + after.String(), OK: err == nil && after.matches(want)})
}

// expectUnchanged expects do to be rejected and to change nothing.
func (r *run) expectUnchanged(number int, path, what, resource string, do func() error) {
	before := r.expectUndisturbed(resource)
	err := do()
	after := r.observe(resource)
	seen := verdict(err)
	if err == nil && after == before { // the guard rejected the write, but the write path reported success
		seen = "nothing written, but success reported"
	}
	r.record(Result{Case: number, Path: path, What: what, Expected: "rejected, " + before.String(),
		Seen: seen + ", " + after.String(), OK: isRejection(err) && after == before})
}

func (r *run) write(path, resource, value string, tokens ...fence.Token) error {
	return r.retry(r.ctx, func() error { return r.target.Write(r.ctx, path, resource, value, tokens...) })
}

func (r *run) seal(token fence.Token) error {
	return r.retry(r.ctx, func() error { return r.target.Seal(r.ctx, token) })
}

// retry attempts do again while the resource is busy, after the delay that the guard asks for.
func (r *run) retry(ctx context.Context, do func() error) error {
	err := r.attempt(do)
	for n := 1; n < busyAttempts && errors.Is(err, fence.ErrBusy) && ctx.Err() == nil; n++ {
		if busy, ok := errors.AsType[*lease.Error](err); ok && busy.RetryAfter > 0 {
			wait := min(busy.RetryAfter, maxRetryAfter)
			r.Note(fmt.Sprintf("%s is busy; retrying in %v.", r.Resource, wait.Round(time.Second)))
			select {
			case <-time.After(wait):
			case <-ctx.Done():
			}
		}
		err = r.attempt(do)
	}
	return err
}

// isRejection reports whether the target rejected a write, as opposed to the attempt failing.
func isRejection(err error) bool {
	return errors.Is(err, fence.ErrFenced) || errors.Is(err, fence.ErrNoToken) || errors.Is(err, ErrRefused)
}

// These constants limit how many bytes of an error and of a value a report quotes.
const (
	maxQuotedError = 120
	maxQuotedValue = 40
)

// verdict describes the outcome of a write.
func verdict(err error) string {
	if err == nil {
		return "accepted"
	}
	text, _, _ := strings.Cut(err.Error(), "\n")
	text, _, _ = strings.Cut(text, " resource=") // the report already names the resource
	text = truncate(text, maxQuotedError)
	switch {
	case errors.Is(err, fence.ErrEvicted):
		return "evicted"
	case isRejection(err):
		return "rejected (" + text + ")"
	case errors.Is(err, fence.ErrBusy):
		return "busy (" + text + ")"
	}
	return "failed (" + text + ")"
}

// equal compares a written value with a value that was read back. A numeric column can return 1001 as 1001.00.
func equal(a, b string) bool {
	if a == b {
		return true
	}
	a, b = strings.TrimSpace(a), strings.TrimSpace(b)
	if strings.ContainsFunc(a+b, func(c rune) bool { return (c < '0' || c > '9') && c != '.' && c != '-' }) {
		return false
	}
	x, ok := new(big.Rat).SetString(a)
	y, okToo := new(big.Rat).SetString(b)
	return ok && okToo && x.Cmp(y) == 0
}
