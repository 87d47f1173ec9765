package lease

import (
	"strconv"
	"strings"
)

const (
	// MaxLimit is the largest number of slots in a pool.
	MaxLimit = 1024
	// MaxPoolName is the length limit of a pool's name, in bytes. It leaves room for any slot number.
	MaxPoolName = MaxName - len("/1023")
)

// SlotName returns the resource that is a slot of a pool: POOL/N.
func SlotName(pool string, slot int) string { return pool + "/" + strconv.Itoa(slot) }

// SplitSlot reverses [SlotName]. It reports false unless the last of several segments is a number below MaxLimit,
// without a sign or leading zeros.
func SplitSlot(resource string) (pool string, slot int, ok bool) {
	pool, digits, _ := strings.CutLast(resource, "/")
	if pool == "" || digits == "" || digits[0] == '0' && digits != "0" {
		return "", 0, false
	}
	for _, digit := range []byte(digits) {
		if slot = 10*slot + int(digit-'0'); digit < '0' || digit > '9' || slot >= MaxLimit {
			return "", 0, false
		}
	}
	return pool, slot, true
}

// Slot returns the slot number of a lease from a pool. Slots are ordinary resources, so it reports true for any
// lease whose resource has the form POOL/N, however it was acquired.
func (l Lease) Slot() (int, bool) {
	_, slot, ok := SplitSlot(l.Resource)
	return slot, ok
}

func (r AcquireRequest) checkLimit() error {
	switch {
	case r.Limit == 0:
		return nil
	case r.Limit < 0 || r.Limit > MaxLimit:
		return BadRequest("limit", "must be an integer from 1 to %d", MaxLimit)
	case len(r.With) > 0:
		return BadRequest("limit", "cannot be combined with several resources")
	case len(r.Resource) > MaxPoolName:
		return BadRequest("resource", "must be at most %d bytes long for a pool, not %d", MaxPoolName, len(r.Resource))
	}
	return nil
}
