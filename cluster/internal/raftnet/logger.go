package raftnet

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const repeatInterval = time.Minute

// Logger returns a logger for Raft that demotes noise to debug level: informational lines, errors after ctx
// is done, and repeats of a message about the same member within a minute.
func Logger(ctx context.Context, l hclog.Logger) hclog.Logger { return logger{l, ctx, new(sync.Map)} }

type logger struct {
	hclog.Logger
	ctx    context.Context
	logged *sync.Map // when each message was last logged, by its text and first argument (usually a member)
}

func (l logger) Info(msg string, args ...any) { l.Debug(msg, args...) }

func (l logger) Error(msg string, args ...any) {
	if l.ctx.Err() != nil {
		l.Debug(msg, args...)
		return
	}
	l.once(l.Logger.Error, msg, args)
}

func (l logger) Warn(msg string, args ...any) { l.once(l.Logger.Warn, msg, args) }

func (l logger) once(log func(string, ...any), msg string, args []any) {
	what := msg
	if len(args) > 1 && args[0] != "error" {
		what += fmt.Sprint(args[1])
	}
	if at, ok := l.logged.Load(what); ok && time.Since(at.(time.Time)) < repeatInterval {
		l.Debug(msg, args...)
		return
	}
	l.logged.Store(what, time.Now())
	log(msg, args...)
}
