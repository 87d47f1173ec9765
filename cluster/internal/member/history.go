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

// History lists committed entries that distinguish one branch of the log from all others: the two entries around each
// recent skip of terms (see TermStride), and the last committed entry. An entry that is missing from the list can hide
// a contradiction between two histories, but never cause one.
type History []Entry

// Contradicts reports whether no single log can contain both h and the given entries. It relies on the rule that terms
// never fall along a log.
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
