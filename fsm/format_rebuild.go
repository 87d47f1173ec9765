package fsm

import (
	"bufio"
	"fmt"
	"io"
	"time"
)

// shortTTL is the longest TTL, in ms, at which a lease is assumed to be renewed regularly. When a cluster is rebuilt
// from a backup, such a lease gets a whole new TTL, even if the backup shows no renewal yet.
const shortTTL = 60_000

// KeptLeases encodes the leases of a backup, so that a restore into an empty state can keep them. It passes chunks of
// records to the function each, and the caller adds them to the restore as Stage commands. in is the backup's snapshot,
// which [ScanSnapshot] must have accepted. takenAt and now are by the wall clock.
//
// A lease gets a whole new TTL if its holder may have renewed it until just now. That is assumed if the backup shows a
// renewal, if the lease is on a session, or if its TTL is at most a minute.
//
// Any other lease keeps its deadline, because it may be a reservation, which keeps a resource for a queued job. If that
// job has finished since the backup, a longer lease would block the next job.
func KeptLeases(in io.Reader, takenAt, now time.Time, each func(chunk []byte) error) error {
	backup, r := loader{State: New()}, &snapshotReader{r: bufio.NewReaderSize(in, 64<<10)}
	if _, err := r.header(); err != nil {
		return explainEOF(err)
	}
	chunks := chunkWriter{each: each}
	for n := uint64(0); ; n++ {
		kind, body, err := r.record(n)
		if err != nil {
			return explainEOF(err)
		}
		switch kind {
		case recordScalars:
			backup.scalars.read(body)
		case recordSession:
			backup.readSession(body)
		case recordLease:
			if h := backup.decodeLease(body); body.err == nil && backup.keep(&h, takenAt, now) {
				err = chunks.add(recordKept, writer(nil).keptLease(&h))
			}
		default: // every other kind of record comes after the leases, so all leases have been read
			return chunks.flush()
		}
		if invalid := body.finish(); invalid != nil {
			return fmt.Errorf("record %d: %w", n, invalid)
		}
		if err != nil {
			return err
		}
	}
}

// keep sets the deadline that a backup's lease gets in a rebuild, for [writer.keptLease]. It reports false if the lease
// and its lock delay are over.
func (s *loader) keep(h *liveLease, takenAt, now time.Time) bool {
	left := s.remaining(h).Milliseconds()
	renewed := h.wasRenewed(takenAt.UnixMilli() + left)
	if sess, ok := s.sessionOf(&h.acquisition); ok {
		h.leaveSession(sess)
		renewed = true
	}
	left -= max(now.Sub(takenAt).Milliseconds(), 0)
	if renewed || h.ttl <= shortTTL {
		left = h.ttl
	}
	h.deadline, h.key = max(left, 1), "" // a backup's idempotency keys are not restored
	return left+h.lockDelay > 0
}
