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
// go-redis retries a command after a connection failure, although it may have run.
// Set MaxRetries to -1 for commands that must not run twice, such as INCR.
package fenceredis

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/lease"
)

// DB calls functions: a *redis.Client, a *redis.ClusterClient or a *redis.Conn. A
// pipeline is none, for its answers come later.
type DB interface {
	FCall(ctx context.Context, function string, keys []string, args ...any) *redis.Cmd
}

var (
	escaper   = strings.NewReplacer("%", "%25", "{", "%7B", "}", "%7D")
	unescaper = strings.NewReplacer("%25", "%", "%7B", "{", "%7D", "}")
)

// Key is the name of a key that belongs to a resource: {invoices/B-1042}:doc. The
// guard lets the resource's tokens write to such keys and to no others. In a
// cluster they are all in one slot. In the braces, {, } and % of the resource are
// written %7B, %7D and %25. The name "fence" is the mark's.
func Key(resource, name string) string { return "{" + escaper.Replace(resource) + "}:" + name }

// MarkKey is the key of a resource's mark, a hash of token and holder.
func MarkKey(resource string) string { return Key(resource, "fence") }

// ParseMarkKey is the resource of a mark's key. It is false for every other key.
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

// Exec runs one command that writes to one key of a resource, with the token of
// ctx for that resource shown before, both as one step. args are what follows
// the key. Commands are those that write to a single key, their first argument:
// SET, INCR, HSET, DEL, XADD and the like; every other one is refused.
//
// The error of what it returns is the command's, or as Translate makes it; without
// a token in ctx for the resource it is fence.ErrNoToken, and nothing was sent. A
// command that fails by itself, as with WRONGTYPE, has raised the mark all the
// same. A lost connection leaves open whether the command was carried out.
func Exec(ctx context.Context, db DB, resource, key, command string, args ...any) *redis.Cmd {
	t, err := writer.TokenFor(ctx, resource)
	if err != nil {
		return failed(ctx, err)
	}
	shown := []any{strconv.FormatInt(t.Number, 10), t.Holder, command}
	cmd := db.FCall(ctx, "fence_exec", []string{MarkKey(resource), key}, append(shown, args...)...)
	cmd.SetErr(fence.Check(ctx, Translate(cmd.Err())))
	return cmd
}

// Write is one command that writes to one key of a resource, as Exec takes it.
type Write struct {
	Resource, Key, Command string
	Args                   []any // that follow the key
}

// ExecAll runs several writes, to one resource or to several, as one step: if one of
// their tokens is refused, no mark is raised and nothing is written. ctx must have a
// token for each resource.
//
// What it returns has one reply for each write. A command that fails by itself, even by a
// missing argument, does not hold up the others; its error is the reply's, and the first of
// them is that of the whole. In a cluster all keys must be in one slot, as those of one resource are.
func ExecAll(ctx context.Context, db DB, writes ...Write) *redis.Cmd {
	var keys []string
	var args []any
	for _, w := range writes {
		t, err := writer.TokenFor(ctx, w.Resource)
		if err != nil {
			return failed(ctx, err)
		}
		keys = append(keys, MarkKey(w.Resource), w.Key)
		args = append(args, strconv.FormatInt(t.Number, 10), t.Holder, 1+len(w.Args), w.Command)
		args = append(args, w.Args...)
	}
	cmd := db.FCall(ctx, "fence_exec_all", keys, args...)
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
func Seal(ctx context.Context, db DB) error {
	if _, queues := db.(redis.Pipeliner); queues {
		return errors.New("cannot seal in a pipeline, which only queues the call; pass the client")
	}
	return writer.EachToken(ctx, func(t fence.Token) error {
		token := strconv.FormatInt(t.Number, 10)
		return Translate(db.FCall(ctx, "fence_enter", []string{MarkKey(t.Resource)}, token, t.Holder).Err())
	})
}

// Guard returns the guard of db as a [fence.Sealer], which calls [Seal].
func Guard(db DB) fence.Sealer {
	return fence.SealFunc(func(ctx context.Context) error { return Seal(ctx, db) })
}

// Translate turns an error of the guard's functions into one of package fence,
// with the driver's as its cause, or, for what is no token, name, key or
// command, into a *lease.Error of code lease.CodeBadRequest that names the field.
// It explains a missing function. Every other error, and nil, is returned as it is.
func Translate(err error) error {
	var said redis.Error
	if !errors.As(err, &said) {
		return err
	}
	code, text, _ := strings.Cut(said.Error(), " ")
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
