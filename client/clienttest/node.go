package clienttest

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testhooks"
	"github.com/highwater/highwater/lease"
)

const nodeID = "n1"

// startNode runs a node until the test ends, and returns its endpoint once it is ready.
func startNode(t testing.TB, floor lease.Token) (string, error) {
	dir := t.TempDir()
	peers, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	config := cluster.Config{
		NodeID: nodeID, DataDir: dir, ClusterListener: peers, InitialCluster: nodeID + "=" + peers.Addr().String(),
		TokenFloor: floor,
		// The shortest timeout speeds up the first election. It is safe, because a lone leader never steps down.
		RaftTimeout: cluster.MinRaftTimeout,
	}
	testhooks.SkipQuietPeriod(&config)
	node, err := cluster.Open(context.Background(), config)
	if err != nil {
		return "", err
	}
	t.Cleanup(func() {
		if err := node.Close(context.Background()); err != nil {
			t.Errorf("clienttest: cannot stop the node: %v", err)
		}
	})

	api, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	server := httpapi.NewServer(httpapi.Config{
		Authority: authority{node},
		ClusterID: node.ClusterID,
		Cluster:   func() wire.Cluster { return wire.Cluster{Node: nodeID, Leader: node.Status().Leader} },
	})
	go server.Serve(api)
	t.Cleanup(func() { server.Close() })
	return "http://" + api.Addr().String(), awaitReady(node)
}

// awaitReady polls, because readiness has no event.
func awaitReady(node *cluster.Node) error {
	for deadline := time.Now().Add(patience); node.Err() == nil; time.Sleep(2 * time.Millisecond) {
		if err := node.Ready(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
	return node.Err()
}

// authority adapts a node to httpapi.Authority, by adding the method that the node lacks.
type authority struct{ *cluster.Node }

func (authority) AddNode(context.Context, wire.AddNode) (string, error) {
	return "", errors.New("a test cluster has only one node")
}
