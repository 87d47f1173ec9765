package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/lease"
)

// Prober is the conform.Target for Redis. It writes to one scratch key for each resource, which Close removes.
type Prober struct {
	node    *goredis.Client // the client that was passed to Probe
	rdb     goredis.UniversalClient
	done    func() error
	written sync.Map // has a key for each resource that was written, for Close
}

// Probe opens a guarded server for the conformance check. Close closes the client.
func Probe(ctx context.Context, rdb *goredis.Client) (*Prober, error) {
	s, err := readInfo(ctx, rdb)
	if s.sentinel() {
		return nil, errSentinel
	}
	if lib, err := currentLibrary(ctx, rdb); err != nil || lib == nil || lib.off {
		return nil, cmp.Or(err, ErrNotInstalled)
	}
	p := &Prober{node: rdb, rdb: rdb, done: func() error { return nil }}
	if s["cluster_enabled"] == "1" {
		if p.rdb, err = clusterClient(rdb); err != nil {
			return nil, err
		}
		p.done = p.rdb.Close
	}
	return p, err
}

// About implements conform.Target.
func (p *Prober) About(ctx context.Context) (conform.About, error) {
	got, err := Verify(ctx, p.node)
	if err != nil {
		return conform.About{}, err
	}
	who, err := access(ctx, p.node)
	return conform.About{
		Server: got.Server, Marks: fmt.Sprintf("keys {resource}:fence of database %d", p.node.Options().DB),
		Level: got.Level, Findings: got.Findings, Access: who,
	}, err
}

// attempt has the arguments of one call of the guard. keys holds the key of the mark, and then the key to write.
type attempt struct {
	keys           []string
	number, holder string
}

func (a attempt) exec(ctx context.Context, db fenceredis.DB, command ...any) error {
	return db.FCall(ctx, "fence_exec", a.keys, append([]any{a.number, a.holder}, command...)...).Err()
}

// writePaths are the ways to write a value through the guard.
var writePaths = []struct {
	name  string
	write func(ctx context.Context, rdb goredis.UniversalClient, a attempt, value string) error
}{
	{"fence_exec SET", func(ctx context.Context, rdb goredis.UniversalClient, a attempt, value string) error {
		return a.exec(ctx, rdb, "SET", value)
	}},
	{"fence_exec GETSET", func(ctx context.Context, rdb goredis.UniversalClient, a attempt, value string) error {
		return a.exec(ctx, rdb, "GETSET", value)
	}},
	{"fence_exec SETRANGE", func(ctx context.Context, rdb goredis.UniversalClient, a attempt, value string) error {
		return a.exec(ctx, rdb, "SETRANGE", "0", value)
	}},
	{"fence_exec_all SET", func(ctx context.Context, rdb goredis.UniversalClient, a attempt, value string) error {
		return rdb.FCall(ctx, "fence_exec_all", a.keys, a.number, a.holder, 2, "SET", value).Err()
	}},
	{"fence_exec in MULTI", func(ctx context.Context, rdb goredis.UniversalClient, a attempt, value string) error {
		_, err := rdb.TxPipelined(ctx, func(tx goredis.Pipeliner) error { return a.exec(ctx, tx, "SET", value) })
		return err
	}},
}

// Paths implements conform.Target. It omits plain commands, which bypass the guard.
func (p *Prober) Paths() []string {
	var names []string
	for _, w := range writePaths {
		names = append(names, w.name)
	}
	return names
}

// attempt prepares a write to a resource's scratch key. It presents the first of tokens or, if there is none, an empty
// string as the token.
func (p *Prober) attempt(resource string, tokens []fence.Token) attempt {
	p.written.Store(resource, true)
	key := fenceredis.Key(resource, "fence-verify")
	if len(tokens) == 0 {
		return attempt{keys: []string{fenceredis.MarkKey(resource), key}}
	}
	t := tokens[0]
	return attempt{[]string{fenceredis.MarkKey(t.Resource), key}, strconv.FormatInt(t.Number, 10), t.Holder}
}

// Write implements conform.Target, for at most one token.
func (p *Prober) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	for _, w := range writePaths {
		if w.name == path && len(tokens) <= 1 {
			return refused(w.write(ctx, p.rdb, p.attempt(resource, tokens), value))
		}
	}
	return fmt.Errorf("%w: path %q with %d tokens", errors.ErrUnsupported, path, len(tokens))
}

// Delete implements conform.Deleter.
func (p *Prober) Delete(ctx context.Context, resource string, tokens ...fence.Token) error {
	return refused(p.attempt(resource, tokens).exec(ctx, p.rdb, "DEL"))
}

// Seal implements conform.Target.
func (p *Prober) Seal(ctx context.Context, token fence.Token) error {
	return refused(fenceredis.Seal(fence.WithToken(ctx, token), p.rdb))
}

// refused translates a guard's error, and makes an invalid request or a denied command match conform.ErrRefused. An
// empty reply is no error.
func refused(err error) error {
	if err = fenceredis.Translate(err); err == goredis.Nil {
		return nil
	}
	var bad *lease.Error
	if errors.As(err, &bad) || goredis.HasErrorPrefix(err, "NOPERM") || goredis.HasErrorPrefix(err, "CROSSSLOT") {
		return fmt.Errorf("%w: %w", conform.ErrRefused, err)
	}
	return err
}

// Read implements conform.Target.
func (p *Prober) Read(ctx context.Context, resource string) (string, error) {
	value, err := p.rdb.Get(ctx, fenceredis.Key(resource, "fence-verify")).Result()
	if err == goredis.Nil {
		return "", nil
	}
	return value, err
}

// Mark implements conform.Target. It returns the minimum mark if that is higher.
func (p *Prober) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	got, err := p.rdb.FCallRO(ctx, "fence_mark", []string{fenceredis.MarkKey(resource)}).StringSlice()
	if err != nil {
		return fence.Mark{}, fenceredis.Translate(err)
	}
	number, err := strconv.ParseInt(got[0], 10, 64)
	return fence.Mark{Number: number, Holder: got[1]}, err
}

// Close deletes the scratch keys, and the marks of the resources that are reserved for the conformance check.
func (p *Prober) Close() error {
	ctx := context.Background()
	var err error
	for r := range p.written.Range {
		resource := r.(string)
		keys := []string{fenceredis.Key(resource, "fence-verify")}
		if conform.IsProbe(resource) {
			keys = append(keys, fenceredis.MarkKey(resource))
		}
		err = errors.Join(err, p.rdb.Unlink(ctx, keys...).Err())
	}
	return errors.Join(err, p.done(), p.node.Close())
}
