package fsm

import (
	"encoding/binary"
	"fmt"
)

// Every entry begins with its version and its kind. Numbers are never reused.
const (
	entryVersion = 2 // version 1: first.go

	entryCommands = 1 // term, now, wall, count, then each command with its length
	entryLead     = 2 // wall
)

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
