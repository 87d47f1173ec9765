package fsm

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// keyTable stores the idempotency keys. Reading one returns a copy.
type keyTable struct {
	byName   packed.Map // the records, by keyName
	byExpiry packed.Map // an index without values, whose map keys are the expiry time followed by the keyName
	scratch  []byte
}

// An idempotency key is stored under its owner, ownerEnd and its text. A zero byte in the owner becomes escapedZero, so
// that these names are unique and sort by owner, then by text.
const (
	ownerEnd    = "\x00\x00"
	escapedZero = "\x00\x01"
)

func keyName(owner, text string) string {
	return strings.ReplaceAll(owner, "\x00", escapedZero) + ownerEnd + text
}

func (t *keyTable) len() int { return t.byName.Len() }

func (t *keyTable) get(owner, text string) (keyRecord, bool) {
	record, ok := t.byName.Get(keyName(owner, text))
	if !ok {
		return keyRecord{}, false
	}
	return unpackKey(owner, text, record), true
}

// set adds an idempotency key, or replaces one that has no expiry time yet.
func (t *keyTable) set(k *keyRecord) {
	name := keyName(k.owner, k.text)
	t.scratch = k.pack(t.scratch[:0])
	t.byName.Set(name, t.scratch)
	if k.expires != 0 {
		t.byExpiry.Set(string(binary.BigEndian.AppendUint64(t.scratch[:0], uint64(k.expires)))+name, nil)
	}
}

// remove deletes an idempotency key that has no expiry time yet.
func (t *keyTable) remove(k *keyRecord) { t.byName.Delete(keyName(k.owner, k.text)) }

// popExpired removes and returns an idempotency key that expired before now.
func (t *keyTable) popExpired(now int64) (keyRecord, bool) {
	if t.byExpiry.Len() == 0 {
		return keyRecord{}, false
	}
	t.scratch = t.byExpiry.AppendMin(t.scratch[:0])
	if int64(binary.BigEndian.Uint64(t.scratch)) >= now {
		return keyRecord{}, false
	}
	first := string(t.scratch)
	t.byExpiry.Delete(first)
	record, _ := t.byName.Delete(first[8:])
	return unpackNamedKey(first[8:], record), true
}

// lastExpiry returns the latest expiry time.
func (t *keyTable) lastExpiry() (int64, bool) {
	if t.byExpiry.Len() == 0 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(t.byExpiry.AppendMax(make([]byte, 0, 64)))), true
}

// keysIn iterates over a view of keyTable.byName.
func keysIn(records packed.MapView) iter.Seq[keyRecord] {
	return func(yield func(keyRecord) bool) {
		for name, record := range records.From("") {
			if !yield(unpackNamedKey(string(name), record)) {
				return
			}
		}
	}
}

func (k *keyRecord) pack(b []byte) []byte {
	b = binary.AppendVarint(packID(b, k.payload), k.expires)
	b = binary.AppendUvarint(binary.AppendUvarint(b, k.arrival), uint64(k.token))
	return append(b, k.result...)
}

func unpackKey(owner, text string, r packed.Record) keyRecord {
	k := keyRecord{owner: owner, text: text}
	k.payload, k.expires, k.arrival, k.token = unpackID(&r), r.Int(), r.Uint(), lease.Token(r.Uint())
	k.result = string(r)
	return k
}

func unpackNamedKey(name string, r packed.Record) keyRecord {
	owner, text, _ := strings.Cut(name, ownerEnd)
	return unpackKey(strings.ReplaceAll(owner, escapedZero, "\x00"), text, r)
}
