package fence

import (
	"cmp"
	"context"
	"slices"

	"github.com/highwater/highwater/lease"
)

// Token is the fencing token that a writer presents to a guard.
type Token struct {
	// Resource is the lease's name, byte for byte.
	Resource string
	// Number is the lease's token, 1 to lease.MaxToken.
	Number int64
	// Holder is the lease's holder. A guard stores it with the mark and rejects the same number from a different
	// holder. An empty Holder is not compared.
	Holder string
}

// Mark is a resource's high-water mark: the largest token that its guard has accepted.
type Mark struct {
	// Number is 0 if no token has been accepted.
	Number int64 `json:"token"`
	// Holder is who presented the token, if known.
	Holder string `json:"holder,omitempty"`
}

// FromLease returns the token of a lease.
func FromLease(l lease.Lease) Token {
	return Token{Resource: l.Resource, Number: int64(l.Token), Holder: l.Holder}
}

type contextKey struct{}

// claims holds the tokens that one call of WithToken added to a context, and the function that cancels that context.
type claims struct {
	outer  *claims
	tokens []Token
	cancel context.CancelCauseFunc
}

func claimsOf(ctx context.Context) *claims {
	c, _ := ctx.Value(contextKey{}).(*claims)
	return c
}

// WithToken returns a context that carries tokens in addition to those of ctx. It is cancelled when a guard
// rejects one of them, and [context.Cause] then matches [ErrFenced]. Derive it from a context that ends with the
// lease, so that its resources are freed. The context of a client.Held already carries its tokens.
func WithToken(ctx context.Context, tokens ...Token) context.Context {
	c := &claims{outer: claimsOf(ctx), tokens: slices.Clone(tokens)}
	ctx, c.cancel = context.WithCancelCause(ctx)
	return context.WithValue(ctx, contextKey{}, c)
}

// Tokens returns the tokens that ctx carries, sorted by resource. If a resource has several, the last one added
// wins.
func Tokens(ctx context.Context) []Token {
	var tokens []Token
	for c := claimsOf(ctx); c != nil; c = c.outer {
		for _, t := range slices.Backward(c.tokens) {
			if !slices.ContainsFunc(tokens, func(u Token) bool { return u.Resource == t.Resource }) {
				tokens = append(tokens, t)
			}
		}
	}
	slices.SortFunc(tokens, func(a, b Token) int { return cmp.Compare(a.Resource, b.Resource) })
	return tokens
}

// stop cancels, with cause, each context among ctx and its ancestors that [WithToken] has made for the given token.
func stop(ctx context.Context, resource string, number int64, cause error) {
	for c := claimsOf(ctx); c != nil; c = c.outer {
		if slices.ContainsFunc(c.tokens, func(t Token) bool { return t.Resource == resource && t.Number == number }) {
			c.cancel(cause)
		}
	}
}
