// Package fenceredis writes to a guarded Redis server. It presents the context's
// token with each write, and translates rejections into the errors of package
// fence. The guard is installed by package fence/redis.
//
//	ctx := fence.WithToken(ctx, fence.FromLease(held))
//	err := fenceredis.Seal(ctx, rdb)
//	…
//	err = fenceredis.Exec(ctx, rdb, held.Resource, fenceredis.Key(held.Resource, "doc"), "SET", "paid").Err()
//
// # Caveats
//
// The guard is cooperative: a plain SET bypasses it. Let nothing but this package
// write to the keys of a resource.
//
// After a timeout or a broken connection, a write may have run. Exec and ExecAll
// then return the error, and resend only an unconditional SET, SETEX or PSETEX.
package fenceredis

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/cancel"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/lease"
)

// DB is a *redis.Client, a *redis.ClusterClient or a *redis.Conn. Do not pass a pipeline, whose replies arrive only
// after this package has checked them for a rejection.
//
// A type that wraps a client must also have the client's Process method. A write that must not run twice is sent
// through Process instead of FCall, with retries turned off. Without that method, go-redis can resend the write after a
// lost reply.
type DB interface {
	FCall(ctx context.Context, function string, keys []string, args ...any) *redis.Cmd
}

var (
	escaper   = strings.NewReplacer("%", "%25", "{", "%7B", "}", "%7D")
	unescaper = strings.NewReplacer("%25", "%", "%7B", "{", "%7D", "}")
)

// Key returns the name of a key that belongs to a resource, such as {invoices/B-1042}:doc. A resource's tokens can
// write only to such keys, which in a cluster share a slot. The characters {, } and % in the resource are encoded as
// %7B, %7D and %25. The name "fence" is reserved for the mark.
func Key(resource, name string) string { return "{" + escaper.Replace(resource) + "}:" + name }

// MarkKey returns the key of a resource's mark, which is a hash with the fields token and holder.
func MarkKey(resource string) string { return Key(resource, "fence") }

// ParseMarkKey returns the resource of a mark's key. It reports false for any other key.
func ParseMarkKey(key string) (resource string, ok bool) {
	tag, ok := strings.CutPrefix(key, "{")
	if !ok {
		return "", false
	}
	if tag, ok = strings.CutSuffix(tag, "}:fence"); !ok {
		return "", false
	}
	resource = unescaper.Replace(tag)
	return resource, MarkKey(resource) == key && lease.CheckName("resource", resource) == nil
}

// Exec presents the token that ctx carries for a resource and runs a command on one of its keys, atomically. args are
// the arguments after the key. The command must write only to the key in its first argument, as SET, INCR, HSET, DEL
// and XADD do; the guard rejects others. An integer reply of 2^53 or more in magnitude is a string, which the result's
// Int64 method parses.
//
// The result's error passes through [Translate]. If ctx has no token for the resource, it matches fence.ErrNoToken and
// nothing is sent. A command that fails, as with WRONGTYPE, has still raised the mark. After a connection failure, the
// command may have run.
func Exec(ctx context.Context, db DB, resource, key, command string, args ...any) *redis.Cmd {
	t, err := writer.TokenFor(ctx, resource)
	if err != nil {
		return failed(ctx, err)
	}
	header := []any{strconv.FormatInt(t.Number, 10), t.Holder, command}
	keys := []string{MarkKey(resource), key}
	cmd := call(ctx, db, isRepeatable(command, args), "fence_exec", keys, append(header, args...))
	cmd.SetErr(fence.Check(ctx, Translate(cmd.Err())))
	return cmd
}

// Write is one command for [ExecAll]. The fields are the arguments of [Exec].
type Write struct {
	Resource, Key, Command string
	Args                   []any // the arguments after the key
}

// ExecAll runs several writes atomically, to one resource or several. ctx must have a token for each. If any token is
// rejected, no mark is raised and nothing is written. In a cluster, all keys must share a slot, as those of one
// resource do.
//
// The result has one reply for each write. A command that fails, even for a missing argument, does not stop the others.
// Its reply is the error, and the first such error is also the result's.
func ExecAll(ctx context.Context, db DB, writes ...Write) *redis.Cmd {
	var keys []string
	var args []any
	repeatable := true
	for _, w := range writes {
		t, err := writer.TokenFor(ctx, w.Resource)
		if err != nil {
			return failed(ctx, err)
		}
		keys = append(keys, MarkKey(w.Resource), w.Key)
		args = append(args, strconv.FormatInt(t.Number, 10), t.Holder, 1+len(w.Args), w.Command)
		args = append(args, w.Args...)
		repeatable = repeatable && isRepeatable(w.Command, w.Args)
	}
	cmd := call(ctx, db, repeatable, "fence_exec_all", keys, args)
	replies, err := cmd.Slice()
	for i := 0; err == nil && i < len(replies); i++ {
		err, _ = replies[i].(error)
	}
	cmd.SetErr(fence.Check(ctx, Translate(err)))
	return cmd
}

func failed(ctx context.Context, err error) *redis.Cmd {
	cmd := redis.NewCmd(ctx)
	cmd.SetErr(err)
	return cmd
}

// Seal presents the tokens of ctx without writing data, so that older tokens are rejected from now on. Call it after
// acquiring a lease and before reading the resource, and read from the primary. It stops at the first token that is
// rejected. db must not be a pipeline, which would only queue the call.
//
// Seal returns soon after ctx has ended, unless db is a single connection, such as a *redis.Conn. Seal then waits for
// the reply for up to that connection's ReadTimeout.
func Seal(ctx context.Context, db DB) error {
	if _, queues := db.(redis.Pipeliner); queues {
		return errors.New("cannot seal in a pipeline, which only queues the call; pass the client")
	}
	return writer.EachToken(ctx, func(t fence.Token) error {
		enter := func() error {
			token := strconv.FormatInt(t.Number, 10)
			return Translate(db.FCall(ctx, "fence_enter", []string{MarkKey(t.Resource)}, token, t.Holder).Err())
		}
		switch db.(type) {
		case *redis.Conn, *redis.Tx: // not safe for concurrent use, so the call must not continue in the background
			return enter()
		}
		return cancel.Abandon(ctx, enter)
	})
}

// Guard returns the guard of db as a [fence.Sealer], which calls [Seal].
func Guard(db DB) fence.Sealer {
	return fence.SealFunc(func(ctx context.Context) error { return Seal(ctx, db) })
}

// Translate wraps a rejection by the guard in the matching error of package fence. An invalid token, name, key or
// command becomes a *lease.Error with the code lease.CodeBadRequest, and a missing function gets an explanation. Other
// errors, and nil, are returned unchanged.
func Translate(err error) error {
	var reply redis.Error
	if !errors.As(err, &reply) {
		return err
	}
	code, text, _ := strings.Cut(reply.Error(), " ")
	switch code {
	case "FENCESTALE":
		stale := &fence.StaleTokenError{Cause: err}
		fmt.Sscanf(text, "fence stale token=%d high_water=%d", &stale.Token, &stale.HighWater)
		_, stale.Resource, _ = strings.Cut(text, " resource=")
		return stale
	case "FENCECONFLICT":
		conflict := &fence.ConflictError{Cause: err}
		fmt.Sscanf(text, "fence conflict token=%d", &conflict.Token)
		_, conflict.Resource, _ = strings.Cut(text, " resource=")
		return conflict
	case "FENCENOTOKEN":
		return fmt.Errorf("%w: %w", fence.ErrNoToken, err)
	case "FENCEBAD":
		field, detail, _ := strings.Cut(strings.TrimPrefix(text, "field="), " ")
		return lease.BadRequest(field, "%s", detail)
	}
	if text == "Function not found" {
		return fmt.Errorf("the server has no guard; run highwater fence status on it: %w", err)
	}
	return err
}
