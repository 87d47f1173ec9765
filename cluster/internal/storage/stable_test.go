package storage

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// vote makes the calls of Raft's persistVote.
func vote(stable raft.StableStore, term uint64, candidate string) error {
	return errors.Join(stable.SetUint64(lastVoteTermKey, term), stable.Set(lastVoteCandKey, []byte(candidate)))
}

func wantVote(t *testing.T, st *Store, term uint64, candidate string) {
	t.Helper()
	gotTerm, termErr := st.Stable.GetUint64(lastVoteTermKey)
	got, err := st.Stable.Get(lastVoteCandKey)
	if termErr != nil || err != nil || gotTerm != term || string(got) != candidate {
		t.Errorf("the vote of term %d is for %q: %v, %v", gotTerm, got, termErr, err)
	}
}

func TestHalfStoredVoteIsNoVote(t *testing.T) {
	st := openTestStore(t, t.TempDir(), Bolt)
	stable := st.RaftStable()
	if err := errors.Join(vote(stable, 7, "n2:8401"), stable.SetUint64(lastVoteTermKey, 8)); err != nil {
		t.Fatal(err)
	}
	wantVote(t, reopen(t, st), 7, "n2:8401")
}

func TestTermAndVoteTakeOneWriteEach(t *testing.T) {
	st := openTestStore(t, t.TempDir(), Bolt)
	writes := 0
	st.gate.hook = func() error { writes++; return nil }
	stable := st.RaftStable()
	err := errors.Join(stable.SetUint64(raftTermKey, 7), vote(stable, 7, "n2:8401"), stable.SetUint64(raftTermKey, 7))
	if err != nil || writes != 2 {
		t.Errorf("%d writes, %v", writes, err)
	}
	st = reopen(t, st)
	wantVote(t, st, 7, "n2:8401")
	if term, err := st.Stable.GetUint64(raftTermKey); term != 7 {
		t.Errorf("the term is %d, %v", term, err)
	}
}

// Released versions use raft-boltdb for the stable store, and the first one writes no checksums.
func TestVoteOfAnEarlierVersion(t *testing.T) {
	st := openTestStore(t, t.TempDir(), Bolt)
	markBootstrapped(t, st)
	appendEntries(t, st.Log, 1, 1, 1)
	stable := st.RaftStable()
	if err := errors.Join(stable.SetUint64(raftTermKey, 7), vote(stable, 7, "n3:8401"), st.Close()); err != nil {
		t.Fatal(err)
	}
	earlier, err := openBoltLog(filepath.Join(st.dir, stableFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range [][]byte{raftTermKey, lastVoteTermKey} {
		if n, err := earlier.GetUint64(key); err != nil || n != 7 {
			t.Errorf("it reads %s as %d, %v", key, n, err)
		}
	}
	if got, err := earlier.Get(lastVoteCandKey); string(got) != string(encodeCandidate([]byte("n3:8401"))) {
		t.Errorf("it reads the candidate as %q, %v", got, err)
	}
	if err := errors.Join(earlier.SetUint64(raftTermKey, 9), vote(earlier, 9, "n2:8401"), earlier.Close()); err != nil {
		t.Fatal(err)
	}
	wantVote(t, reopen(t, st), 9, "n2:8401")
}
