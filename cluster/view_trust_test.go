package cluster

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// refusingLog keeps a follower from storing entries, while it still responds to its leader.
type refusingLog struct {
	raft.LogStore
	refuses *atomic.Bool
}

func (l refusingLog) StoreLogs(entries []*raft.Log) error {
	if l.refuses.Load() {
		return errors.New("refused by the test")
	}
	return l.LogStore.StoreLogs(entries)
}

// One more acknowledgement would commit the entry, and n2 could then elect a leader without it in an ordinary election.
func TestRestoredNodeGainsNoTrustWithoutAnEntryThatItAcknowledged(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		var refuses [5]atomic.Bool
		c := startCluster(t, 5, func(i int, config *Config) {
			defaultTimeouts(i, config)
			config.hooks.log = func(log raft.LogStore) raft.LogStore { return refusingLog{log, &refuses[i]} }
		})
		defer c.stopAll()
		c.transfer("n1")
		leader, n2 := c.node("n1"), c.node("n2")
		next := lease.NextRequest{Name: "s", Count: 1}
		_, err := leader.Next(c.context(), next)
		testkit.Must(t, err)
		c.eventually("n2 is current", func() bool { return n2.digest() == leader.digest() })
		testkit.Must(t, n2.raft.Load().Snapshot().Error()) // so that it starts with the leader's state
		restore := c.snapshotVolumes("n2")
		for i := 2; i < 5; i++ {
			refuses[i].Store(true)
		}
		go leader.Next(c.context(), next)
		time.Sleep(10 * time.Millisecond) // for n2's acknowledgement
		restore()
		refuses[1].Store(true)
		n2 = c.start("n2")
		c.eventually("n2 follows", func() bool { return n2.leader.current().known() })
		time.Sleep(time.Second)
		if term := n2.trustGainedIn(); term != 0 {
			t.Errorf("n2 gained trust in term %d, want none until it has the entry again", term)
		}
		refuses[1].Store(false)
		c.eventually("n2 gains trust", func() bool { return n2.trustGainedIn() != 0 })
	})
}
