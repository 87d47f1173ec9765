package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A node that leads again still has the requests that it prepared in its earlier term. Sending a new entry in one
// would give a follower an entry of a term that the request does not have.
func TestEntryIsSentEarlyOnlyInThePreparedTerm(t *testing.T) {
	transport := formRaft(t, newSeeds(t, "n1")...)[0].transport
	acknowledged := &raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: 7, Term: 3}}}
	for name, c := range map[string]struct {
		entry raft.Log
		sent  bool
	}{
		"next entry":    {raft.Log{Index: 8, Term: 3}, true},
		"later term":    {raft.Log{Index: 8, Term: 4}, false},
		"skipped entry": {raft.Log{Index: 9, Term: 3}, false},
	} {
		transport.early.prepare("n2", raft.ServerAddress(freeAddr(t)), acknowledged)
		prepared := transport.early.next["n2"]
		transport.sendEarly(c.entry, 7)
		if sent := prepared.done != nil; sent != c.sent {
			t.Errorf("%s: sent = %t", name, sent)
		}
		if prepared.done != nil {
			<-prepared.done
		}
	}
}
