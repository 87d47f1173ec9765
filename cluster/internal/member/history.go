package member

import "cmp"

// Entry identifies a log entry.
type Entry struct {
	Index uint64 `json:"i"`
	Term  uint64 `json:"t"`
}

// Compare orders the last entries of two logs, as an election does.
func (e Entry) Compare(o Entry) int {
	return cmp.Or(cmp.Compare(e.Term, o.Term), cmp.Compare(e.Index, o.Index))
}

// TermStride is the least number of terms that an election skips if its voters may have been restored from earlier
// copies. Such an election may start a new branch of the log, which lacks entries that were once committed.
const TermStride = 64

// History is a short list of a log's committed entries, from which two nodes can tell whether their logs have diverged
// after storage was restored from an earlier copy. An election that may follow such a restore skips at least TermStride
// terms. The list has the entry before and the entry after each recent skip, and then the last committed entry.
//
// An entry that is missing from the list can hide a contradiction between two histories, but never cause one.
type History []Entry

// Contradicts reports whether the entries in h and the given entries must come from different logs. That is so if
// merging them by index would make a term fall, or give one index two terms.
func (h History) Contradicts(entries ...Entry) bool {
	for _, a := range h {
		for _, b := range entries {
			if a.Index <= b.Index && a.Term > b.Term || a.Index >= b.Index && a.Term < b.Term {
				return true
			}
		}
	}
	return false
}

// Last returns the last entry of a node's own log that it knows to be committed. h must not be empty.
func (h History) Last() Entry { return h[len(h)-1] }
