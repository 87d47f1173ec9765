package fsm

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// rollDigest returns the digest after an entry: xxhash64 over the previous digest, the index and the term (8 bytes
// each, little-endian), and the entry's bytes.
func rollDigest(digest, index, term uint64, data []byte) uint64 {
	var h digester
	h.Reset()
	h.add(digest, index, term)
	h.Write(data)
	return h.Sum64()
}

// digestEffects extends the digest with what an entry has produced, so that replicas which apply the same entry
// differently get different digests. It requires levelEffects.
//
// It covers the state's counters and each result's numbers and error code. It omits texts and the history, which can
// differ harmlessly between replicas that once ran v0.1.0.
func (s *State) digestEffects(out *Outcome) {
	var h digester
	h.Reset()
	h.add(s.digest, uint64(s.now), uint64(s.floor), uint64(s.counter), s.arrivals, s.endings)
	nextHold, _ := s.minHoldExpiries.Min()
	h.add(uint64(s.leases.resources()), uint64(s.waiters.Len()), uint64(s.sessions.Len()), uint64(s.delays.Len()),
		uint64(s.sequences.Len()), uint64(s.keys.len()), uint64(s.minHolds.Len()), uint64(nextHold.deadline))
	for i := range out.Results {
		h.addResult(&out.Results[i])
	}
	for i := range out.Settled {
		h.Write(out.Settled[i].Request[:])
		h.addResult(&out.Settled[i].Result)
	}
	s.digest = h.Sum64()
}

type digester struct{ xxhash.Digest }

func (h *digester) add(numbers ...uint64) {
	b := make([]byte, 0, 64)
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	h.Write(b)
}

func (h *digester) addResult(r *Result) {
	if r.Err != nil {
		h.WriteString(string(r.Err.Code))
	}
	slot, _ := r.Lease.Slot()
	h.add(uint64(r.Lease.Token), uint64(r.Lease.Remaining), uint64(r.Range.First), uint64(r.Token),
		uint64(r.Session.Remaining), uint64(r.Position), uint64(slot))
	for i := range r.Batch {
		h.addResult(&r.Batch[i])
	}
}
