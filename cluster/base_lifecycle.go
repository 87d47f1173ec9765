package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/hint"
)

// lifecycle tracks a node's goroutines and its first fatal error.
type lifecycle struct {
	logger hclog.Logger
	ctx    context.Context // cancelled by beginShutdown and fail
	cancel context.CancelFunc

	awaiting func(raft.Future) // a test hook that runs before each wait for a Raft future

	spawnMu    sync.Mutex
	closing    bool
	goroutines sync.WaitGroup

	failOnce sync.Once
	done     chan struct{}
	err      task.Value[error]

	closeOnce sync.Once
	closeErr  error
}

func newLifecycle(logger hclog.Logger) *lifecycle {
	ctx, cancel := context.WithCancel(context.Background())
	return &lifecycle{logger: logger, ctx: ctx, cancel: cancel, done: make(chan struct{})}
}

// spawn starts a goroutine that shutdown waits for. It returns false once shutdown has begun.
func (l *lifecycle) spawn(f func()) bool {
	l.spawnMu.Lock()
	defer l.spawnMu.Unlock()
	if !l.closing {
		l.goroutines.Go(f)
	}
	return !l.closing
}

func (l *lifecycle) beginShutdown() {
	l.cancel()
	l.spawnMu.Lock()
	defer l.spawnMu.Unlock()
	l.closing = true
}

// fail records a fatal error and stops all work. Raft's goroutines call it, so it must not wait for them.
func (l *lifecycle) fail(err error) {
	l.failOnce.Do(func() {
		l.err.Store(err)
		close(l.done)
		l.cancel()
		l.logError("stopping after a fatal error", err)
	})
}

// logError logs err with its hint.
func (l *lifecycle) logError(msg string, err error) {
	args := []any{"error", err}
	if h := hint.Of(err); h != "" {
		args = append(args, "hint", h)
	}
	l.logger.Error(msg, args...)
}

// sleep waits for d. It returns false if the node stops first.
func (l *lifecycle) sleep(d time.Duration) bool { return task.Sleep(l.ctx, d) }

// await waits for a Raft future, ctx or the node's end. Never wait for a future directly: Raft leaves some
// unresolved at shutdown.
func (l *lifecycle) await(ctx context.Context, f raft.Future) error {
	select {
	case err := <-l.resolve(f):
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ctx.Done():
		return errStopping
	}
}

// resolve returns a channel that gets a future's result, unless the node stops first.
func (l *lifecycle) resolve(f raft.Future) <-chan error {
	if l.awaiting != nil {
		l.awaiting(f)
	}
	resolved := make(chan error, 1)
	go func() { resolved <- f.Error() }()
	return resolved
}
