// Package cancel bounds calls to drivers once their context has ended.
package cancel

import (
	"context"
	"time"
)

// grace is how long a driver gets to finish after the context has ended.
const grace = 500 * time.Millisecond

// Cleanup returns a context for a rollback. It outlasts ctx, so that the rollback reaches the server, but not for
// long, because the server may have stopped responding.
func Cleanup(ctx context.Context) (context.Context, context.CancelFunc) {
	cleanup, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(4*grace, cancel) })
	return cleanup, func() {
		stop()
		cancel()
	}
}

// Abandon calls do, and returns soon after ctx has ended even if do has not. Many drivers ignore their context while
// they commit or wait for a lock. do then continues in the background, so its effect must be harmless, and it must use
// only what is safe for concurrent use. A panic of do reaches the caller if the caller is still waiting.
func Abandon(ctx context.Context, do func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var (
		err      error
		panicked any
		done     = make(chan struct{})
	)
	go func() {
		defer close(done)
		defer func() { panicked = recover() }()
		err = do()
	}()
	select {
	case <-done:
	case <-ctx.Done():
		select {
		case <-done:
		case <-time.After(grace):
			return ctx.Err()
		}
	}
	if panicked != nil {
		panic(panicked)
	}
	return err
}
