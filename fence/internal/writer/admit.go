package writer

import (
	"context"
	"fmt"

	"github.com/highwater/highwater/fence"
)

// WithToken calls write with the token that ctx carries for a resource. It passes write's error through fence.Check,
// which cancels the token's context if the guard has rejected the token.
func WithToken(ctx context.Context, resource string, write func(fence.Token) error) error {
	t, err := TokenFor(ctx, resource)
	if err != nil {
		return err
	}
	return fence.Check(ctx, write(t))
}

// TokenFor returns the token that ctx carries for a resource. If there is none, the error matches fence.ErrNoToken.
func TokenFor(ctx context.Context, resource string) (fence.Token, error) {
	tokens := fence.Tokens(ctx)
	for _, t := range tokens {
		if t.Resource == resource {
			return t, nil
		}
	}
	if len(tokens) == 0 {
		return fence.Token{}, fence.ErrNoToken
	}
	return fence.Token{}, fmt.Errorf("%w: the context has one for %s, but none for %s",
		fence.ErrNoToken, tokens[0].Resource, resource)
}

// Admit compares a token with a resource's mark. It returns the mark to store, or the error that rejects the token.
func Admit(t fence.Token, mark fence.Mark) (fence.Mark, error) {
	switch {
	case t.Number < mark.Number:
		return mark, &fence.StaleTokenError{Resource: t.Resource, Token: t.Number, HighWater: mark.Number}
	case t.Number > mark.Number, mark.Holder == "":
		return fence.Mark{Number: t.Number, Holder: t.Holder}, nil
	case t.Holder != "" && t.Holder != mark.Holder:
		return mark, &fence.ConflictError{Resource: t.Resource, Token: t.Number}
	}
	return mark, nil
}
