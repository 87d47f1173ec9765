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

// TermStride is the least number of terms that an election skips when it may start a new branch of the log.
const TermStride = 64

// History lists committed entries that tell one branch of the log from all others: the two entries around
// each recent skip of terms, and the last committed entry. A missing entry can hide a contradiction, but
// never cause one.
type History []Entry

// Contradicts reports whether no log can have both h and the given entries, because terms never fall along a
// log.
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
