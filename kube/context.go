package kube

import (
	"context"
	"errors"

	"github.com/highwater/highwater/fence"
)

// Context returns a context for a leader's work, which carries the fencing token for package fence. It is cancelled
// with ctx, or when the leadership ends. If any guard rejects the token, the leadership ends. On a standby the context
// is already cancelled, and its cause matches [ErrNotLeader].
//
// The caller must call the returned function when the work is done.
func (l *Lock) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	term, err := l.leadership()
	if err != nil {
		cancel(err)
		return ctx, func() {}
	}
	work := fence.WithToken(ctx, fence.FromLease(term.Lease))
	unlink := context.AfterFunc(term.ctx, func() { cancel(context.Cause(term.ctx)) })
	finish := func() {
		unlink()
		cancel(nil)
		if cause := context.Cause(work); errors.Is(cause, fence.ErrFenced) {
			// If the rejected token is that of this leadership, fence.Check cancels term.ctx, which ends the
			// leadership.
			_ = fence.Check(term.ctx, cause)
		}
	}
	context.AfterFunc(work, finish)
	return work, finish
}

// tokenOf returns the token of this lock that ctx carries.
func (l *Lock) tokenOf(ctx context.Context) (fence.Token, bool) {
	for _, token := range fence.Tokens(ctx) {
		if token.Resource == l.config.Resource {
			return token, true
		}
	}
	return fence.Token{}, false
}

// TypedReconciler has the method of controller-runtime's reconcilers, so that this module need not depend on it.
type TypedReconciler[Request, Result any] interface {
	Reconcile(context.Context, Request) (Result, error)
}

// Reconciler returns a reconciler that calls r with a context from [Lock.Context]. Without the leadership it returns
// [ErrNotLeader] instead.
func Reconciler[Request, Result any](lock *Lock, r TypedReconciler[Request, Result]) TypedReconciler[Request, Result] {
	return reconciler[Request, Result]{lock, r}
}

type reconciler[Request, Result any] struct {
	lock *Lock
	next TypedReconciler[Request, Result]
}

func (r reconciler[Request, Result]) Reconcile(ctx context.Context, request Request) (result Result, err error) {
	ctx, done := r.lock.Context(ctx)
	defer done()
	if ctx.Err() != nil {
		return result, context.Cause(ctx)
	}
	return r.next.Reconcile(ctx, request)
}
