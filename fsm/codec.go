package fsm

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/highwater/highwater/lease"
)

// Every entry begins with its version and its kind. Numbers are never reused.
const (
	entryVersion = 2 // version 1: first.go

	entryCommands = 1 // term, now, wall, count, then each command with its length
	entryLead     = 2 // wall
)

// maxTime is the largest authority time, ms, that an entry may carry: far
// beyond any clock, and far enough from overflow to add a TTL to it.
const maxTime = 1 << 62

// minCommand is the least bytes that a command takes, with its length.
const minCommand = 3

// entry is a decoded log entry. A lead entry has neither term, time nor commands.
type entry struct {
	kind     byte
	v1       bool // of the first version
	term     uint64
	now      int64
	wall     int64
	commands []Command
}

// AppendEntry encodes a log entry from commands that are already encoded
// (each as AppendCommand made it, or as DecodeCommand accepted it), so that
// forwarded bytes are not encoded again. now is authority time and wall the
// leader's wall clock, both in ms. A negative now, or one that no clock can
// have reached, panics: better the process that is wrong about time than the
// log, where every node would stop at it.
func AppendEntry(dst []byte, term uint64, now, wall int64, commands ...[]byte) []byte {
	if now < 0 || now > maxTime {
		panic(fmt.Sprintf("fsm: authority time %d ms is not from 0 to %d", now, int64(maxTime)))
	}
	dst = append(dst, entryVersion, entryCommands)
	dst = binary.AppendUvarint(dst, term)
	dst = binary.AppendVarint(dst, now)
	dst = binary.AppendVarint(dst, wall)
	dst = binary.AppendUvarint(dst, uint64(len(commands)))
	for _, c := range commands {
		dst = binary.AppendUvarint(dst, uint64(len(c)))
		dst = append(dst, c...)
	}
	return dst
}

// LeadEntry is the entry that a node proposes on taking leadership. It carries
// no term, and it changes nothing: its outcome tells the proposer the Raft
// term it was stored under and the authority time of the state.
func LeadEntry(wall int64) []byte {
	return binary.AppendVarint([]byte{entryVersion, entryLead}, wall)
}

func decodeEntry(b []byte) (entry, error) {
	r := reader{b: b}
	decode := DecodeCommand
	version := r.byte()
	switch version {
	case entryVersion:
	case version1:
		decode = decodeV1Command
	default:
		if r.err == nil {
			return entry{}, fmt.Errorf("entry version %d: %w", version, ErrUnknown)
		}
	}
	e := entry{kind: r.byte(), v1: version == version1}
	switch {
	case r.err != nil:
	case e.kind == entryLead:
		e.wall = r.varint()
	case e.kind == entryCommands:
		e.term = r.uvarint()
		e.now = r.between(0, maxTime)
		e.wall = r.varint()
		e.commands = makeList[Command](r.elements(minCommand))
		for i := range e.commands {
			body := r.take(r.count(unlimited))
			if r.err != nil {
				break
			}
			c, err := decode(body)
			if err != nil {
				return entry{}, fmt.Errorf("command %d: %w", i, err)
			}
			e.commands[i] = c
		}
	default:
		return entry{}, fmt.Errorf("entry kind %d: %w", e.kind, ErrUnknown)
	}
	if err := r.finish(); err != nil {
		return entry{}, fmt.Errorf("malformed entry: %w", err)
	}
	return e, nil
}

// maxNode is the length limit of a node ID, in bytes.
const maxNode = 64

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

// writer appends the fields of commands and results. Its methods mirror those of reader.
type writer []byte

func (w writer) byte(b byte) writer                { return append(w, b) }
func (w writer) bool(v bool) writer                { return appendBool(w, v) }
func (w writer) text(s string) writer              { return appendText(w, s) }
func (w writer) duration(d time.Duration) writer   { return w.int(int64(d)) }
func (w writer) time(t time.Time) writer           { return w.int(t.UnixMilli()) }
func (w writer) raw(b []byte) writer               { return append(w, b...) }
func (w writer) int(n int64) writer                { return binary.AppendVarint(w, n) }
func (w writer) uint(n uint64) writer              { return binary.AppendUvarint(w, n) }
func (w writer) token(t lease.Token) writer        { return w.int(int64(t)) }
func (w writer) bytes(b []byte, limit int) writer  { return w.length(len(b), limit).raw(b) }
func (w writer) string(s string, limit int) writer { return append(w.length(len(s), limit), s...) }
func (w writer) name(s string) writer              { return w.string(s, lease.MaxName) }

func (w writer) length(n, limit int) writer {
	if n > limit {
		panic(fmt.Sprintf("fsm: a length of %d exceeds the maximum of %d: the request was not checked", n, limit))
	}
	return w.uint(uint64(n))
}

func (w writer) names(names []string, limit int) writer {
	w = w.length(len(names), limit)
	for _, name := range names {
		w = w.name(name)
	}
	return w
}

// optionalSessionID takes one byte for no session.
func (w writer) optionalSessionID(id lease.SessionID) writer {
	if id == (lease.SessionID{}) {
		return w.byte(0)
	}
	return w.byte(1).raw(id[:])
}

// key omits the payload if there is no key.
func (w writer) key(k lease.Key) writer {
	if w = w.string(k.Text, lease.MaxKey); k.Text == "" {
		return w
	}
	return w.raw(k.Payload[:])
}

// Markers that can take the place of Caller.Operate, which is 0 or 1.
const (
	operateOn = 2 // a list of prefixes follows
	withQuota = 3 // a quota follows, and then the permission; since LevelTenants
)

func (w writer) caller(c lease.Caller, level int) writer {
	w = w.string(c.Name, lease.MaxCaller)
	if q := c.Quota; level >= LevelTenants && q != (lease.Quota{}) {
		w = w.byte(withQuota)
		for _, n := range [...]int{q.Leases, q.Sessions, q.Waiters, q.Sequences} {
			w = w.uint(min(uint64(n), lease.MaxQuota))
		}
	}
	if c.Operate || len(c.OperateOn) == 0 {
		return w.bool(c.Operate)
	}
	return w.byte(operateOn).names(c.OperateOn, lease.MaxOperateOn)
}

func (r *reader) name() string        { return r.string(lease.MaxName) }
func (r *reader) resources() []string { return r.names(lease.MaxResources) }

func (r *reader) names(limit int) []string {
	n := r.elements(1)
	if n > limit {
		r.fail("%d names exceeds the maximum of %d", n, limit)
		return nil
	}
	names := makeList[string](n)
	for i := range names {
		names[i] = r.name()
	}
	return names
}

func (r *reader) requestID() (id lease.RequestID) {
	copy(id[:], r.take(len(id)))
	return id
}

func (r *reader) sessionID() (id lease.SessionID) {
	copy(id[:], r.take(len(id)))
	return id
}

func (r *reader) optionalSessionID() (id lease.SessionID) {
	if r.bool() {
		id = r.sessionID()
		r.check(id != (lease.SessionID{}), "a session without an id")
	}
	return id
}

func (r *reader) generation() (g lease.Generation) {
	copy(g[:], r.take(len(g)))
	return g
}

func (r *reader) key() (k lease.Key) {
	k.Text = r.string(lease.MaxKey)
	if k.Text != "" {
		copy(k.Payload[:], r.take(len(k.Payload)))
	}
	return k
}

func (r *reader) caller() lease.Caller {
	c := lease.Caller{Name: r.string(lease.MaxCaller)}
	if r.off < len(r.b) && r.b[r.off] == withQuota {
		r.byte()
		limit := func() int { return int(r.upTo(lease.MaxQuota)) }
		c.Quota = lease.Quota{Leases: limit(), Sessions: limit(), Waiters: limit(), Sequences: limit()}
		r.check(c.Quota != (lease.Quota{}), "empty quota")
	}
	if r.off < len(r.b) && r.b[r.off] == operateOn {
		r.byte()
		c.OperateOn = r.names(lease.MaxOperateOn)
		r.check(len(c.OperateOn) > 0, "empty operate permission list")
		return c
	}
	c.Operate = r.bool()
	return c
}
