package fsm

import (
	"fmt"

	"github.com/highwater/highwater/lease"
)

// Command is one request in a log entry. Whatever the state does not determine, such as IDs, is decided before the
// log and travels in the command. Times are in milliseconds.
//
// Each command is defined in one of the op_*.go files: its struct, a call of define, and these methods.
type Command interface {
	traits() Traits
	// encode appends the fields, without the kind, for a cluster at a feature level.
	encode(w writer, level int) writer
	apply(*State) Result
}

// resumable is a command whose retry continues the first attempt instead of replaying a stored result. Its idempotency
// key refers to the waiter or lease that the first attempt created.
type resumable interface {
	// check validates the command. It precedes both apply and resume.
	check(*State) *lease.Error
	// resume executes a retry, which takes over the waiter or lease to which the key refers.
	resume(*State, requestRef) Result
}

// operation is what all commands of one kind have in common.
type operation struct {
	kind   byte
	level  int // the lowest feature level that has the operation
	origin origin
	effect effect
	retry  retry
}

type (
	origin byte
	effect byte
	retry  byte
)

const (
	leaderOnly origin = iota // refused if another node forwards it
	anyNode
)

const (
	addsNothing effect = iota // only renews or removes state, so no limit or quota refuses it
	addsState
	issues // adds state, and issues tokens or sequence values, so it is delayed while grants are suspended
)

const (
	needsKey   retry = iota // may be repeated after an unknown outcome only if it has an idempotency key
	repeatable              // may always be repeated
)

// decoders holds the decoder of each kind. A decoder gets the reader by value, which keeps the reader off the heap.
var decoders [256]func(reader) (Command, error)

// define declares an operation. Every trait is a parameter, so that none can be forgotten. The kind is the first byte
// of the encoding, and is never reused.
func define(kind byte, level int, o origin, e effect, r retry, decode func(reader) (Command, error)) operation {
	if decoders[kind] != nil {
		panic(fmt.Sprintf("fsm: command kind %d is defined twice", kind))
	}
	decoders[kind] = decode
	return operation{kind, level, o, e, r}
}

// Traits says how a command must be submitted and executed.
type Traits struct {
	operation
	key    lease.Key
	caller lease.Caller // the API key that owns the idempotency key, and its quota
	pauses bool
}

func (o operation) keyed(key lease.Key, caller lease.Caller) Traits {
	return Traits{o, key, caller, false}
}
func (o operation) unkeyed() Traits { return Traits{operation: o} }

// pausing returns the traits of a command that has no idempotency key, and can suspend grants for a while.
func (o operation) pausing() Traits { return Traits{operation: o, pauses: true} }

// TraitsOf returns the traits of a command.
func TraitsOf(c Command) Traits { return c.traits() }

// Level returns the lowest feature level at which the command may be proposed.
func (t Traits) Level() int { return t.level }

// Forwardable reports whether a follower may send the command to the leader.
func (t Traits) Forwardable() bool { return t.origin == anyNode }

// Grants reports whether the command issues tokens or sequence values.
func (t Traits) Grants() bool { return t.effect == issues }

// PausesGrants reports whether the command can make the state refuse grants for a while, as a new floor does.
func (t Traits) PausesGrants() bool { return t.pauses }

// Urgent reports whether the command only renews or releases. Such a command may overtake others, because its sender
// has already seen the grant, and a delay can cost a lease.
func (t Traits) Urgent() bool {
	return t.effect == addsNothing &&
		(t.kind == opRenew.kind || t.kind == opRelease.kind || t.kind == opRenewSession.kind || t.kind == batchKind)
}

// Retryable reports whether the command may be repeated after an unknown outcome.
func (t Traits) Retryable() bool { return t.retry == repeatable || t.key.Text != "" }

// HasQuota reports whether a command carries a quota that may affect its result.
func HasQuota(c Command) bool {
	t := c.traits()
	return t.caller.Quota != lease.Quota{} && t.effect != addsNothing
}

// AppendCommand encodes c. Numbers may have any value, and the state refuses those out of range. A string or list
// above its limit in package lease panics, because no node could decode it; each request's Check refuses it first.
func AppendCommand(dst []byte, c Command) []byte { return AppendCommandAt(dst, c, NewestLevel) }

// AppendCommandAt is AppendCommand for a cluster at a feature level. It omits quotas if the level lacks them.
func AppendCommandAt(dst []byte, c Command, level int) []byte {
	return c.encode(append(dst, c.traits().kind), level)
}

// DecodeCommand decodes exactly one command: trailing bytes are an error. The command does not alias b.
func DecodeCommand(b []byte) (Command, error) {
	r := reader{b: b}
	switch kind := r.byte(); {
	case r.err != nil:
		return r.command(nil)
	case decoders[kind] == nil:
		return nil, fmt.Errorf("command kind %d: %w", kind, ErrUnknown)
	default:
		return decoders[kind](r)
	}
}

// command returns c, if its fields were valid and used up the input.
func (r *reader) command(c Command) (Command, error) {
	if err := r.finish(); err != nil {
		return nil, fmt.Errorf("malformed command: %w", err)
	}
	return c, nil
}

// minCommand is the minimum size of a command with its length, in bytes.
const minCommand = 3
