package history

import (
	"sort"

	"github.com/highwater/highwater/lease"
)

// checkWrites checks the guarded writes against two invariants of docs/internals/architecture.md: that exactly the
// stale writes are rejected (I7), and that no acknowledged write is lost (I6).
func checkWrites(records []Record, f *findings) {
	type value struct{ resource, name string }
	writes := map[value][]*Record{}
	for i := range records {
		if r := &records[i]; r.Op == OpWrite {
			at := value{r.Endpoint, r.Name}
			writes[at] = append(writes[at], r)
		}
	}
	for _, all := range writes {
		sort.Slice(all, func(i, j int) bool { return all[i].Invoke < all[j].Invoke })
		largest := make([]lease.Token, len(all)+1) // largest[i] is the largest token of the first i writes
		var accepted, versions []span
		for i, r := range all {
			largest[i+1] = max(largest[i], r.Token)
			if r.Outcome != OK {
				continue
			}
			if r.Over > r.Token {
				f.add("I7", evidence{r}, "token %d overwrote token %d", r.Token, r.Over)
			}
			// checkIncreasing requires each span to start above the last value of the earlier spans. Use token - 1 as
			// the last value, so that further writes with the same token are allowed.
			accepted = append(accepted, span{r.Invoke, r.Return, int64(r.Token), int64(r.Token) - 1, r})
			versions = append(versions, span{r.Invoke, r.Return, r.Version, r.Version, r})
		}
		checkIncreasing(versions, func(earlier, later span) {
			f.add("I6", evidence{earlier.record, later.record}, "version %d follows %d", later.first, earlier.first)
		})
		checkIncreasing(accepted, func(earlier, later span) {
			f.add("I7", evidence{earlier.record, later.record}, "token %d wrote after %d", later.first, earlier.first)
		})
		for _, r := range all {
			if r.Code == lease.CodeTokenConflict {
				f.add("I1", evidence{r}, "the resource has seen token %d from another holder", r.Token)
			}
			begun := sort.Search(len(all), func(i int) bool { return all[i].Invoke > r.Return })
			if r.Code == lease.CodeStaleToken && largest[begun] <= r.Token {
				f.add("I7", evidence{r}, "token %d was rejected as stale before any larger token was presented",
					r.Token)
			}
		}
	}
}
