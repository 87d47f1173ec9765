package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/highwater/highwater/lease"
)

// version1 is the format of entries and snapshots from before queues, sessions, idempotency keys, history and events.
// It is read but never written. Applying such an entry creates no history or events, because a snapshot of version 1
// has none. A node that replays the entries thus reaches the same state as a node that loads the snapshot.
const version1 = 1

// decodeV1Command is DecodeCommand for version 1.
func decodeV1Command(b []byte) (Command, error) {
	r := reader{b: b}
	var c Command
	switch kind := r.byte(); kind {
	case opSetFloor.kind:
		floor := SetFloor{Floor: r.token(), Delay: r.varint()}
		floor.Generation = v1Generation(floor.Floor)
		c = floor
	case opAcquire.kind:
		a := Acquire{TTL: r.varint(), Request: r.requestID(), Resources: []string{r.name()}}
		a.Holder, a.Metadata = r.string(lease.MaxHolder), r.bytes(lease.MaxMetadata)
		c = a
	case opRenew.kind:
		c = Renew{Token: r.token(), TTL: r.varint(), Resource: r.name()}
	case opRelease.kind:
		c = Release{Token: r.token(), Resource: r.name()}
	case opNext.kind:
		c = Next{Count: r.varint(), Sequence: r.name()}
	default:
		if r.err == nil {
			return nil, fmt.Errorf("command kind %d: %w", kind, ErrUnknown)
		}
	}
	return r.command(c)
}

// v1Generation returns a generation, the ID that an event stream must match to resume, for a cluster whose floor was
// set in format version 1. That format stores no generation, so the result is derived from the floor. It is the same on
// all nodes, and never zero.
func v1Generation(floor lease.Token) (g lease.Generation) {
	binary.LittleEndian.PutUint64(g[:], xxhash.Sum64(binary.LittleEndian.AppendUint64(nil, uint64(floor)))|1)
	return g
}

// v1Readers returns the reader of each kind of record in a snapshot of version 1.
func (s *State) v1Readers() map[byte]func(*reader) {
	return map[byte]func(*reader){1: s.readV1Scalars, 2: s.readV1Lease, 3: s.readV1Sequence}
}

func (s *State) readV1Scalars(r *reader) {
	s.readCounters(r)
	s.rateFrom = s.floor
	if s.floorSet {
		s.generation = v1Generation(s.floor)
	}
}

func (s *State) readV1Lease(r *reader) {
	h := liveLease{
		token: r.tokenBetween(1, s.counter),
		ttl:   r.between(lease.MinTTL.Milliseconds(), maxTTL),
	}
	h.deadline = r.between(s.now, s.now+maxTTL)
	h.granted = r.varint()
	h.request = r.requestID()
	h.resources = []string{r.name()}
	h.holder = r.string(lease.MaxHolder)
	h.metadata = r.string(lease.MaxMetadata)
	r.valid(errors.Join(lease.CheckName("resource", h.resources[0]), lease.CheckHolder("holder", h.holder)))
	if s.leases.resources() > 0 {
		r.check(string(s.leases.byResource.AppendMax(nil)) < h.resources[0], "resources are out of order")
	}
	r.check(!s.leases.has(h.token), "a token is held twice")
	r.check(s.now >= s.grantsFrom, "a lease from before grants started")
	if r.err == nil {
		s.leases.add(&h)
		s.trackLease(&h)
	}
}

func (s *State) readV1Sequence(r *reader) {
	q := sequence{last: r.tokenBetween(1, lease.MaxToken), issued: true}
	name := r.name()
	r.valid(lease.CheckName("sequence", name))
	r.check(ascends(&s.sequences, name), "sequences are out of order")
	r.check(s.floorSet && s.now >= s.grantsFrom, "a sequence from before grants started")
	if r.err == nil {
		s.sequences.Load(name, q)
	}
}
