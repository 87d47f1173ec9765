package fsm

import (
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/inspect"
	"github.com/highwater/highwater/lease"
)

// Inspect returns the diagnostic view that the web console uses.
func (m *Machine) Inspect() inspect.State { return inspector{m} }

type inspector struct{ m *Machine }

// scanStep is how many records a scan visits before it unlocks the state, so that entries can be applied.
const scanStep = 500

// maxByte is above every byte of UTF-8, so prefix+maxByte follows all names with the prefix.
const maxByte = "\xff"

func (i inspector) read(f func(*State)) {
	i.m.mu.RLock()
	defer i.m.mu.RUnlock()
	f(i.m.state)
}

// scan visits the records of a tree, starting at the key from, until visit returns false. It unlocks the state after
// every scanStep records. A snapshot may replace the state meanwhile, so walk must look the tree up in the state that
// it is given.
func scan[K, V any](i inspector, from K, walk func(*State, K, func(K, V) bool), visit func(*State, K, V) bool) {
	for more := true; more; {
		more = false
		i.read(func(s *State) {
			n := 0
			walk(s, from, func(key K, value V) bool {
				n++
				if n > scanStep {
					from, more = key, true
					return false
				}
				return visit(s, key, value)
			})
		})
	}
}

func walkLeases(s *State, from string, f func(string, lease.Token) bool) { s.leases.ascend(from, f) }
func walkQueues(s *State, from string, f func(string, int) bool)         { s.queueLengths.Ascend(from, f) }

func (i inspector) Totals() (t inspect.Totals) {
	i.read(func(s *State) {
		t = inspect.Totals{
			Leases: s.leases.resources(), Waiters: s.waiters.Len(),
			Sessions: s.sessions.Len(), Sequences: s.sequences.Len(),
		}
	})
	t.Restored = i.countRestoredWork()
	return t
}

func (i inspector) EventsBeginAtRestore() (begin bool) {
	i.read(func(s *State) { begin = s.restored != 0 && s.dropped == lease.EventID{} })
	return begin
}

func (i inspector) Contended(limit int, visible func(string) bool) (top []inspect.Contended) {
	scan(i, "", walkQueues, func(s *State, resource string, waiters int) bool {
		rank := sort.Search(len(top), func(j int) bool { return top[j].Waiters < waiters })
		if rank == limit || !visible(resource) {
			return true
		}
		c := inspect.Contended{Waiters: waiters}
		c.Resource, c.Pool = strings.CutSuffix(resource, "/") // the name of a pool's queue ends with a slash
		if token, ok := s.leases.tokenOf(resource); ok {
			c.Holder = s.leaseOf(resource, token).Holder
		}
		arrival, _ := s.head(resource)
		w, _ := s.waiters.Get(arrival)
		c.LongestWaitMS = s.now - w.since
		top = slices.Insert(top, rank, c)
		top = top[:min(len(top), limit)]
		return true
	})
	return top
}

func (i inspector) Search(p lease.Page, text string) (found []lease.Lease, next string) {
	text = strings.ToLower(text)
	examined, last := 0, ""
	scan(i, max(p.Prefix, p.After+"\x00"), walkLeases, func(s *State, resource string, token lease.Token) bool {
		if !strings.HasPrefix(resource, p.Prefix) {
			return false
		}
		h, _ := s.leases.get(token)
		matches := strings.Contains(strings.ToLower(h.holder), text)
		if examined == inspect.MaxScan || matches && len(found) == p.Limit {
			next = last
			return false
		}
		examined, last = examined+1, resource
		if matches {
			found = append(found, s.leaseOf(resource, token))
		}
		return true
	})
	return found, next
}

func (i inspector) Prefixes(prefix string, limit int) (out inspect.Prefixes) {
	i.read(func(s *State) { out.Leases = s.countLeases(prefix) })
	examined := 0
	for from, more := prefix, true; more; {
		more = false
		scan(i, from, walkLeases, func(s *State, resource string, _ lease.Token) bool {
			rest, ok := strings.CutPrefix(resource, prefix)
			if !ok {
				return false
			}
			segment, _, nested := strings.Cut(rest, "/")
			examined++
			if examined > inspect.MaxScan || nested && len(out.Prefixes) == limit {
				out.Truncated = true
				return false
			}
			if nested {
				group := prefix + segment + "/"
				out.Prefixes = append(out.Prefixes, inspect.Prefix{Prefix: group, Leases: s.countLeases(group)})
				from, more = group+maxByte, true // continue after the last lease under this longer prefix
			}
			return !nested
		})
	}
	return out
}

// countLeases counts the leases under a prefix by their positions in the tree, without visiting them.
func (s *State) countLeases(prefix string) int {
	return s.leases.byResource.Rank(prefix+maxByte) - s.leases.byResource.Rank(prefix)
}

func (i inspector) History(resource string, limit int) (grants []lease.TokenInfo) {
	var past historyView
	i.read(func(s *State) {
		past = s.history.freeze()
		if token, ok := s.leases.tokenOf(resource); ok {
			grants = append(grants, GetToken{token}.answer(s).Token)
		}
	})
	var newest []endedLease
	for e := range past.ofResource(resource) {
		if newest = append(newest, e); len(grants)+len(newest) > limit {
			newest = newest[1:]
		}
	}
	for _, e := range slices.Backward(newest) {
		grants = append(grants, e.info())
	}
	for j := range grants {
		grants[j].Resources = nil
	}
	return grants
}

func (i inspector) MinHold(token lease.Token) (left time.Duration) {
	i.read(func(s *State) {
		if m, ok := s.minHolds.Get(token); ok {
			left = millis(max(m.until-s.now, 1)) // a minimum hold lasts through its last millisecond
		}
	})
	return left
}

func (i inspector) Taken(resource string, now time.Time) (t inspect.Taken) {
	i.read(func(s *State) {
		t = s.taken(resource)
		if h, ok := s.leases.get(t.Token); ok && !h.onSession() {
			t.Renewed = h.wasRenewed(now.Add(s.remaining(&h)).UnixMilli())
		}
	})
	return t
}

func (s *State) taken(resource string) (t inspect.Taken) {
	if token, ok := s.leases.tokenOf(resource); ok {
		h, _ := s.leases.get(token)
		t = inspect.Taken{Token: token, RemainingMS: s.remaining(&h).Milliseconds() + h.lockDelay, LockDelayMS: h.lockDelay}
	} else if d, ok := s.delays.Get(resource); ok {
		t = inspect.Taken{Token: d.token, RemainingMS: d.until - s.now, LockDelayMS: d.until - s.now}
	}
	if m, ok := s.minHoldOf.Get(resource); ok {
		t.Token, t.MinHoldMS = m.token, m.until-s.now
		t.RemainingMS = max(t.RemainingMS, t.MinHoldMS)
	}
	return t
}

func (i inspector) SlotHistory(pool string, limit int, visible func(string) bool) (grants []lease.TokenInfo) {
	var past historyView
	i.read(func(s *State) { past = s.history.freeze() })
	for e := range past.mentioning(pool + "/") {
		for j, name := range e.resources {
			if of, _, ok := lease.SplitSlot(name); ok && of == pool && visible(name) {
				grant := e.info()
				grant.Resources = e.resources[j : j+1]
				grants = append(grants, grant)
			}
		}
		grants = grants[max(0, len(grants)-limit):]
	}
	slices.Reverse(grants)
	return grants
}

func (i inspector) Slots(pool string) (slots []inspect.Slot) {
	for number := range lease.MaxLimit {
		name := lease.SlotName(pool, number)
		i.read(func(s *State) {
			if token, ok := s.leases.tokenOf(name); ok {
				l := s.leaseOf(name, token)
				slots = append(slots, inspect.Slot{
					Resource: name, Reason: lease.ReasonHeld, Holder: l.Holder, Token: token, RemainingMS: l.Remaining.Milliseconds(),
					TakenMS: s.taken(name).RemainingMS, Restored: l.Restored,
				})
			} else if why, left := s.cooldown(name); why != "" {
				slots = append(slots, inspect.Slot{Resource: name, Reason: why, RemainingMS: left.Milliseconds(), TakenMS: left.Milliseconds()})
			}
		})
	}
	return slots
}
