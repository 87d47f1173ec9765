package fsm

import "fmt"

// Every log entry begins with its format version and its kind. The number of a version or a kind is never reused.
const (
	entryVersion = 2 // for version 1, see format_v1.go

	entryCommands = 1 // followed by term, authority time, wall clock, count, and each command with its length
	entryLead     = 2 // followed by the leader's wall clock
)

// entry is a decoded log entry. An entry from LeadEntry has no term, authority time or commands.
type entry struct {
	kind     byte
	v1       bool // the entry has version 1
	term     uint64
	now      int64
	wall     int64
	commands []Command
}

// AppendEntry encodes a log entry. The commands are already encoded, so that forwarded ones need no second encoding.
// Each must come from AppendCommand or have passed DecodeCommand.
//
// now is authority time and wall is the leader's wall clock, both in ms. AppendEntry panics if now is negative or above
// maxTime, because such an entry in the log would stop every node.
func AppendEntry(dst []byte, term uint64, now, wall int64, commands ...[]byte) []byte {
	if now < 0 || now > maxTime {
		panic(fmt.Sprintf("fsm: authority time %d ms is not from 0 to %d", now, int64(maxTime)))
	}
	w := writer(dst).byte(entryVersion).byte(entryCommands).uint(term).int(now).int(wall).uint(uint64(len(commands)))
	for _, c := range commands {
		w = w.bytes(c, unlimited)
	}
	return w
}

// LeadEntry returns the entry that a new leader proposes first. It carries no term and changes nothing. Its outcome
// tells the leader its Raft term and the state's authority time.
func LeadEntry(wall int64) []byte { return writer{entryVersion, entryLead}.int(wall) }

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
