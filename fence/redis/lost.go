package redis

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence/internal/lost"
)

// intactKey is one of two "witnesses" with which the guard detects a flush, because Redis flushes keys and functions
// separately. The other witness is an empty function library.
//
//   - If the key exists but the guard's library does not, the functions were flushed, and the minimum mark with them.
//   - If the witness library exists but the key does not, the keys were flushed, and the marks with them.
//
// Neither loss is detected for a user whose ACL denies the key.
const intactKey = "fence:intact"

// witnessLibrary returns the name of an empty function library for the client's database. That library survives a flush
// of the keys, and so shows that the database has had marks; see intactKey.
func witnessLibrary(rdb *goredis.Client) string { return fmt.Sprint("fencedb", rdb.Options().DB) }

// witnesses says which of two signs of an earlier installation exist: the key intactKey, and the empty function library
// that witnessLibrary names. The guard uses them to detect a flush.
type witnesses struct {
	key, library bool
	denied       bool // intactKey could not be read
}

func (d *deployment) witnesses(ctx context.Context) (t witnesses, err error) {
	n, err := d.keys.Exists(ctx, intactKey).Result()
	if t.key, t.denied = n > 0, isErrorReply(err); err != nil && !t.denied {
		return t, err
	}
	err = d.each(func(n node) error {
		found, err := n.FunctionList(ctx, goredis.FunctionListQuery{LibraryNamePattern: witnessLibrary(d.seed)}).Result()
		t.library = t.library || len(found) > 0
		return err
	})
	return t, err
}

func (t witnesses) lostMarks() bool { return t.library && !t.key && !t.denied }

// lostLibrary reports whether a deployment has had the guard's library, and now has none.
func (d *deployment) lostLibrary(t witnesses) bool {
	return (t.key || t.library) && !slices.ContainsFunc(d.nodes, func(n node) bool { return n.library != nil })
}

// missing returns the error for a deployment without the guard.
func (d *deployment) missing(ctx context.Context) error {
	t, err := d.witnesses(ctx)
	if err == nil && d.lostLibrary(t) {
		return lost.Error(ErrNotInstalled, "its functions were removed, and the minimum mark with them")
	}
	return cmp.Or(err, ErrNotInstalled)
}

// installWithWitnesses calls install, and creates the two objects whose absence later reveals a flush: intactKey and
// the witness library. If the marks or the minimum mark have been lost, the key stays absent until Raise sets it.
//
// The order allows for a failure at any point. A loss is recorded before install, which would erase the evidence. A new
// guard's witnesses are created after install, because without the guard they would look like a loss.
func (d *deployment) installWithWitnesses(ctx context.Context, install func() error) error {
	code := fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return 1 end)\n",
		witnessLibrary(d.seed))
	load := func(n node) error { return n.FunctionLoadReplace(ctx, code).Err() }
	t, err := d.witnesses(ctx)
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
			return ignoreErrorReply(err)
		}
	}
	return d.each(load)
}

// markIntact sets intactKey again after a loss, so that the guard no longer reports its marks as lost.
func (d *deployment) markIntact(ctx context.Context) error {
	if t, err := d.witnesses(ctx); err != nil || !t.lostMarks() {
		return err
	}
	return d.keys.Set(ctx, intactKey, 1, 0).Err()
}

// removeWitnesses deletes intactKey and the witness library, with which the guard detects a flush, and the log of
// resets.
func (d *deployment) removeWitnesses(ctx context.Context) error {
	err := d.each(func(n node) error { return ignoreErrorReply(n.FunctionDelete(ctx, witnessLibrary(d.seed)).Err()) })
	for _, key := range []string{intactKey, resetsKey} {
		if err == nil {
			err = ignoreErrorReply(d.keys.Unlink(ctx, key).Err())
		}
	}
	return err
}

func ignoreErrorReply(err error) error {
	if isErrorReply(err) {
		return nil
	}
	return err
}
