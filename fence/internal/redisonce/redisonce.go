// Package redisonce sends Redis commands that must not run twice.
//
// go-redis resends a command after a timeout or a broken connection, and a cluster client does so whatever its
// MaxRetries is. NoRetry prevents that, but also prevents the harmless retries, so this package makes those retries
// itself.
package redisonce

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// Processor is any client of go-redis.
type Processor interface {
	Process(context.Context, redis.Cmder) error
}

// noRetry is a command that go-redis sends again only to follow a redirect.
type noRetry struct{ *redis.Cmd }

func (*noRetry) NoRetry() bool { return true }

// FCall calls a function at most once.
func FCall(ctx context.Context, db Processor, function string, keys []string, args ...any) *redis.Cmd {
	words := []any{"fcall", function, len(keys)}
	for _, key := range keys {
		words = append(words, key)
	}
	cmd := redis.NewCmd(ctx, append(words, args...)...)
	if len(keys) > 0 {
		cmd.SetFirstKeyPos(3)
	}
	cmd.SetErr(Process(ctx, db, cmd))
	return cmd
}

// Process runs a command at most once.
func Process(ctx context.Context, db Processor, cmd *redis.Cmd) error {
	retries, backoff, maxBackoff := retrySettings(db)
	for ; ; retries-- {
		err := db.Process(ctx, &noRetry{cmd})
		if cluster, ok := db.(interface{ ReloadState(context.Context) }); ok && isDialError(err) {
			cluster.ReloadState(ctx) // after a failover, another node may serve the key
		}
		if err == nil || retries <= 0 || !didNotRun(err) {
			return err
		}
		backoff = min(2*backoff, maxBackoff)
		select {
		case <-time.After(backoff):
			cmd.SetErr(nil)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// retrySettings returns the client's own settings, or go-redis's defaults if it does not show them.
func retrySettings(db Processor) (retries int, minBackoff, maxBackoff time.Duration) {
	switch db := db.(type) {
	case interface{ Options() *redis.Options }:
		o := db.Options()
		return o.MaxRetries, o.MinRetryBackoff, o.MaxRetryBackoff
	case interface{ Options() *redis.ClusterOptions }:
		o := db.Options()
		return max(o.MaxRedirects, o.MaxRetries), o.MinRetryBackoff, o.MaxRetryBackoff
	}
	return 3, 10 * time.Millisecond, time.Second
}

// didNotRun reports whether err is temporary, and proves that the server has not run the command.
func didNotRun(err error) bool {
	return isDialError(err) || errors.Is(err, redis.ErrPoolTimeout) || redis.IsMaxClientsError(err) ||
		redis.IsLoadingError(err) || redis.IsReadOnlyError(err) || redis.IsMasterDownError(err) ||
		redis.IsClusterDownError(err) || redis.IsTryAgainError(err) || redis.IsNoReplicasError(err)
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}
