package raftnet

import (
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
)

func TestRaftLearnsOfAFailedWrite(t *testing.T) {
	s := newSeeds(t, "n1")[0]
	form(t, s)
	s.st.Fail(syscall.EIO)
	log := (&Transport{store: s.st, raft: noRaft}).Log()
	nodetest.WantError(t, log.StoreLogs([]*raft.Log{{Index: 2, Term: 1}}), syscall.EIO.Error())
	nodetest.WantError(t, log.DeleteRange(1, 1), syscall.EIO.Error())
}
