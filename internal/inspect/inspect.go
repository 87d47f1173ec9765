// Package inspect defines the diagnostic reads behind the web console. They use only the local state, so they
// work without a leader and with peers of any version.
package inspect

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// MaxScan is how many leases one call of [State.Search] examines.
const MaxScan = 50_000

// State is a node's state. The work of a call is bounded, however many leases there are. Log entries are
// applied during a call, so its result is not a snapshot.
type State interface {
	// Totals counts the leases, waiters, sessions and sequences. Unlike the other methods, its work is not bounded: it
	// visits every lease that dates from before a restore.
	Totals() Totals
	// EventsBeginAtRestore reports whether the node's history of events begins at a restore or a recovery, which has
	// discarded all earlier events.
	EventsBeginAtRestore() bool
	// Contended returns the visible resources with the most waiters, longest queue first.
	Contended(limit int, visible func(resource string) bool) []Contended
	// Search returns one page of the leases whose holder contains text, ignoring case. If next is not empty, there may
	// be more results even if found is short, and the next page starts after that name.
	Search(p lease.Page, text string) (found []lease.Lease, next string)
	// Prefixes counts the leases under prefix, and groups them by their name up to the next slash.
	Prefixes(prefix string, limit int) Prefixes
	// History returns the latest grants of a resource, newest first. It leaves the field Resources of each grant empty.
	History(resource string, limit int) []lease.TokenInfo
	// MinHold returns the time left of a grant's minimum hold, during which the resource is not granted again even if
	// it is released. It returns 0 if the grant has none.
	MinHold(lease.Token) time.Duration
	// Taken describes what keeps a resource from being granted. The result is zero if nothing does. now is the wall
	// clock's time.
	Taken(resource string, now time.Time) Taken
	// Slots returns the slots of a pool that cannot be granted, lowest first.
	Slots(pool string) []Slot
	// SlotHistory returns the latest ended grants of a pool's visible slots, newest first. In each grant, the field
	// Resources lists only the slot.
	SlotHistory(pool string, limit int, visible func(resource string) bool) []lease.TokenInfo
}

// Taken describes a resource's lease, minimum hold and lock delay together.
type Taken struct {
	Token lease.Token `json:"token"` // the token of the lease, which may have ended
	// RemainingMS is the time until the resource can be granted, unless its lease is renewed or ends early.
	RemainingMS int64 `json:"remaining_ms"`
	MinHoldMS   int64 `json:"min_hold_ms,omitzero"` // the time left of the minimum hold
	// LockDelayMS is the time for which the resource stays blocked if the lease ends without a release. Once the lease
	// has ended, it is the time left of that delay.
	LockDelayMS int64 `json:"lock_delay_ms,omitzero"`
	// Renewed reports that the lease has been renewed. It is inferred from a deadline that is over an eighth of the TTL
	// later than the original deadline.
	Renewed bool `json:"renewed,omitzero"`
}

// Slot is a slot of a pool that has a lease, or that an ended lease still blocks.
type Slot struct {
	Resource string `json:"resource"`
	// Reason is why the slot cannot be granted: held, min-hold or lock_delay. If both of the last two apply, it is
	// whichever ends later.
	Reason      lease.Reason `json:"reason"`
	Holder      string       `json:"holder,omitzero"`
	Token       lease.Token  `json:"token,omitzero"` // like Holder, set only for a live lease
	RemainingMS int64        `json:"remaining_ms"`
	TakenMS     int64        `json:"taken_ms"` // the time until the slot can be granted; see Taken.RemainingMS
	Restored    bool         `json:"restored,omitzero"`
}

// Totals counts the objects in the cluster.
type Totals struct {
	Leases    int `json:"leases"`
	Waiters   int `json:"waiters"`
	Sessions  int `json:"sessions"`
	Sequences int `json:"sequences"`
	// Restored counts the leases from before a restore, which cannot be renewed. It leaves out the leases that only
	// store a fact, such as the success of a run of lock --once. A lease on several resources counts once here, whereas
	// Leases counts it for each resource.
	Restored int `json:"restored_leases,omitzero"`
}

// Contended is a resource with waiters.
type Contended struct {
	Resource      string `json:"resource"`
	Holder        string `json:"holder,omitzero"` // empty if not held, as during a lock delay
	Pool          bool   `json:"pool,omitzero"`   // Resource is a pool, whose slots are under Resource+"/"
	Waiters       int    `json:"waiters"`
	LongestWaitMS int64  `json:"longest_wait_ms"`
}

// Prefixes is one level of the resource hierarchy.
type Prefixes struct {
	Leases    int      `json:"leases"`
	Prefixes  []Prefix `json:"prefixes"`
	Truncated bool     `json:"truncated"` // there may be more prefixes
}

// Prefix counts the leases whose resource names begin with one prefix.
type Prefix struct {
	Prefix string `json:"prefix"`
	Leases int    `json:"leases"`
}
