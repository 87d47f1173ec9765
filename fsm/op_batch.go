package fsm

import (
	"fmt"

	"github.com/highwater/highwater/lease"
)

// Batch runs up to lease.MaxOperations commands in order, each with its own result: Acquire without a wait, Renew,
// Release and Next. The batch's Key and Caller replace those of the commands.
type Batch struct {
	Commands []Command
	Key      lease.Key
	Caller   lease.Caller
}

// batchable is a command that can be part of a Batch.
type batchable interface {
	// inBatch returns whether the command acquires, renews or releases. It also returns the resource or sequence that
	// the command's result names, if any.
	inBatch() (_ batchRole, name string)
	applyInBatch(s *State, caller lease.Caller) Result
}

// batchRole is a bit set that says whether commands acquire, renew or release. The set of a whole batch decides whether
// the batch can be retried without an idempotency key.
type batchRole byte

const (
	acquires batchRole = 1 << iota
	renews
	releases
)

const batchKind = 11

var opBatch = define(batchKind, 1, anyNode, addsNothing, repeatable, func(r reader) (Command, error) {
	n := r.elements(minCommand)
	if n > lease.MaxOperations {
		r.fail("a batch of %d exceeds the maximum of %d", n, lease.MaxOperations)
		n = 0
	}
	commands := makeList[Command](n)
	for i := range commands {
		body := r.take(r.count(unlimited))
		if len(body) > 0 && body[0] == batchKind { // reject a nested batch before decoding it, to bound the recursion
			r.fail("a batch in a batch")
		}
		if r.err != nil {
			break
		}
		c, err := DecodeCommand(body)
		if err != nil {
			return nil, fmt.Errorf("command %d of a batch: %w", i, err)
		}
		_, ok := c.(batchable)
		r.check(ok, "a %T in a batch", c)
		commands[i] = c
	}
	return r.command(Batch{Commands: commands, Key: r.key(), Caller: r.caller()})
})

// traits combines the traits of the batch's commands. A retry needs an idempotency key if running the batch twice could
// turn a success into an error:
//
//   - If the batch acquires, the retry would find the resource held by the first attempt.
//   - If the batch both renews and releases, the retry could renew a lease that the first attempt has released.
func (c Batch) traits() Traits {
	t := opBatch.keyed(c.Key, c.Caller)
	var roles batchRole
	for _, one := range c.Commands {
		inner := one.traits()
		t.level, t.effect = max(t.level, inner.level), max(t.effect, inner.effect)
		if one, ok := one.(batchable); ok {
			role, _ := one.inBatch()
			roles |= role
		}
	}
	if roles&acquires != 0 || roles == renews|releases {
		t.retry = needsKey
	}
	return t
}

func (c Batch) encode(w writer, level int) writer {
	w = w.length(len(c.Commands), lease.MaxOperations)
	var body []byte
	for _, one := range c.Commands {
		if _, ok := one.(batchable); !ok {
			panic(fmt.Sprintf("fsm: a %T in a batch", one))
		}
		body = AppendCommandAt(body[:0], one, level)
		w = w.bytes(body, unlimited)
	}
	return w.key(c.Key).caller(c.Caller, level)
}

func (c Batch) apply(s *State) Result {
	if len(c.Commands) == 0 {
		return Result{Err: lease.BadRequest("operations", "must be 1 to %d", lease.MaxOperations)}
	}
	r := Result{Batch: make([]Result, len(c.Commands))}
	for i, one := range c.Commands {
		r.Batch[i] = one.(batchable).applyInBatch(s, c.Caller)
		s.grantWaiters() // a waiter gets what this command freed, before the next command can take it
	}
	return r
}

// nameAt returns the resource or sequence that the result of operation i names, or "".
func (c *Batch) nameAt(i int) (name string) {
	if i < len(c.Commands) {
		_, name = c.Commands[i].(batchable).inBatch()
	}
	return name
}
