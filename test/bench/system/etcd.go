package system

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// Etcd runs etcd with its defaults, which include fsync, except that it logs only errors and has the largest
// recommended quota. It spends no time on compaction.
type Etcd struct {
	Binary string
}

// SharedPlacements includes all nodes, over which etcd's client balances its requests.
func (Etcd) SharedPlacements() []Placement {
	return []Placement{SharedLeader, SharedFollower, SharedAll}
}

func (e Etcd) configure(_ context.Context, _ string, nodes []*Node) error {
	for _, n := range nodes {
		clientURL := "http://" + n.addr
		n.command = []string{
			e.Binary, "--name", n.name(), "--data-dir", n.dir,
			"--listen-client-urls", clientURL, "--advertise-client-urls", clientURL,
			"--listen-peer-urls", "http://" + n.peerAddr, "--initial-advertise-peer-urls", "http://" + n.advertised,
			"--initial-cluster", initialCluster(nodes, "http://"),
			"--log-level", "error", "--quota-backend-bytes", "8589934592",
		}
	}
	return nil
}

func (Etcd) status(ctx context.Context, n *Node) (status, error) {
	c, err := connectEtcd(n.addr)
	if err != nil {
		return status{}, err
	}
	defer c.Close()
	// Unlike c.Status, this fails at once if the node is down.
	s, err := etcdserverpb.NewMaintenanceClient(c.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
	if err != nil {
		return status{}, err
	}
	if s.Leader == 0 {
		return status{}, errors.New("no leader")
	}
	return status{leader: s.Leader == s.Header.MemberId, term: int(s.RaftTerm)}, nil
}

func connectEtcd(addrs ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop()})
}
