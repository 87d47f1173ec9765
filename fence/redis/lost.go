package redis

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence/internal/lost"
)

// Redis flushes keys and functions separately, so the guard leaves a witness among each. The key without the
// guard's library shows that the least mark was lost; the witness library without the key shows that the marks were.
// A user whose ACL denies the key goes without this check.
const intactKey = "fence:intact"

// witness is the name of the witness library of the client's database.
func witness(rdb *goredis.Client) string { return fmt.Sprint("fencedb", rdb.Options().DB) }

// traces are the witnesses that a deployment has.
type traces struct {
	key, library bool
	denied       bool // the key could not be read
}

func (d *deployment) traces(ctx context.Context) (t traces, err error) {
	n, err := d.keys.Exists(ctx, intactKey).Result()
	if t.key, t.denied = n > 0, isRefusal(err); err != nil && !t.denied {
		return t, err
	}
	err = d.each(func(n node) error {
		found, err := n.FunctionList(ctx, goredis.FunctionListQuery{LibraryNamePattern: witness(d.seed)}).Result()
		t.library = t.library || len(found) > 0
		return err
	})
	return t, err
}

func (t traces) lostMarks() bool { return t.library && !t.key && !t.denied }

// lostLibrary reports whether a deployment has had the guard's library, and now has none.
func (d *deployment) lostLibrary(t traces) bool {
	return (t.key || t.library) && !slices.ContainsFunc(d.nodes, func(n node) bool { return n.library != nil })
}

// missing returns the error for a deployment without the guard.
func (d *deployment) missing(ctx context.Context) error {
	t, err := d.traces(ctx)
	if err == nil && d.lostLibrary(t) {
		return lost.Error(ErrNotInstalled, "its functions were removed, and the minimum mark with them")
	}
	return cmp.Or(err, ErrNotInstalled)
}

// witnessed calls install and leaves the witnesses. After a loss the key stays absent until Raise sets it. A loss is
// noted before install and a new guard after it, so that a failure neither hides a loss nor invents one.
func (d *deployment) witnessed(ctx context.Context, install func() error) error {
	code := fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return 1 end)\n", witness(d.seed))
	load := func(n node) error { return n.FunctionLoadReplace(ctx, code).Err() }
	t, err := d.traces(ctx)
	if err == nil && d.lostLibrary(t) && t.key {
		if err = d.each(load); err == nil {
			err = d.keys.Unlink(ctx, intactKey).Err()
		}
	}
	if err != nil {
		return err
	}
	if err := install(); err != nil || t.denied {
		return err
	}
	if !t.key && !t.library {
		if err := d.keys.Set(ctx, intactKey, 1, 0).Err(); err != nil {
			return unlessRefusal(err)
		}
	}
	return d.each(load)
}

// markIntact ends the report of lost marks.
func (d *deployment) markIntact(ctx context.Context) error {
	if t, err := d.traces(ctx); err != nil || !t.lostMarks() {
		return err
	}
	return d.keys.Set(ctx, intactKey, 1, 0).Err()
}

// removeWitnesses also removes the record of resets.
func (d *deployment) removeWitnesses(ctx context.Context) error {
	err := d.each(func(n node) error { return unlessRefusal(n.FunctionDelete(ctx, witness(d.seed)).Err()) })
	for _, key := range []string{intactKey, resetsKey} {
		if err == nil {
			err = unlessRefusal(d.keys.Unlink(ctx, key).Err())
		}
	}
	return err
}

func unlessRefusal(err error) error {
	if isRefusal(err) {
		return nil
	}
	return err
}
