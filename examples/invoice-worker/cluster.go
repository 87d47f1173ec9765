package main

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/httpapi/wire"
)

// node is a Highwater node inside this process. In production, run "highwater serve" instead.
type node struct {
	*cluster.Node
	endpoint string
	stop     func()
}

// AddNode adds a member to the cluster. It is the method of httpapi.Authority that cluster.Node lacks.
func (n *node) AddNode(ctx context.Context, a wire.AddNode) (string, error) {
	j := cluster.Joiner{ID: a.ID, Instance: a.Instance, ClusterAddr: a.ClusterAddr, HTTPAddr: a.HTTPAddr}
	return n.AddMember(ctx, j)
}

type nodes []*node

// startCluster starts three nodes on loopback and waits for a leader.
func startCluster(ctx context.Context, dir string) (started nodes, err error) {
	defer func() {
		if err != nil {
			started.stop()
		}
	}()
	var configs []cluster.Config
	var members []string
	for _, id := range []string{"n1", "n2", "n3"} {
		peers, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		configs = append(configs, cluster.Config{NodeID: id, DataDir: filepath.Join(dir, id), ClusterListener: peers})
		members = append(members, fmt.Sprintf("%s=%s", id, peers.Addr()))
	}
	for _, config := range configs {
		config.InitialCluster = strings.Join(members, ",")
		n, err := startNode(ctx, config)
		if err != nil {
			return started, err
		}
		started = append(started, n)
	}
	_, err = started.leader(ctx)
	return started, err
}

func startNode(ctx context.Context, config cluster.Config) (*node, error) {
	api, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	n := &node{endpoint: "http://" + api.Addr().String()}
	if n.Node, err = cluster.Open(ctx, config); err != nil {
		api.Close()
		return nil, err
	}
	server := httpapi.NewServer(httpapi.Config{
		Authority: n,
		Cluster:   func() wire.Cluster { return wire.Cluster{Node: config.NodeID, Leader: n.Status().Leader} },
	})
	go server.Serve(api)
	n.stop = sync.OnceFunc(func() {
		server.Close()
		n.Close(context.Background())
	})
	return n, nil
}

// leader waits until all nodes are ready, and returns the one that leads.
func (ns nodes) leader(ctx context.Context) (*node, error) {
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		var found *node
		ready := true
		for _, n := range ns {
			ready = ready && n.Ready() == nil
			if self, leader := n.Names(); self == leader {
				found = n
			}
		}
		if ready && found != nil {
			return found, nil
		}
	}
	return nil, ctx.Err()
}

func (ns nodes) endpoints() (urls []string) {
	for _, n := range ns {
		urls = append(urls, n.endpoint)
	}
	return urls
}

func (ns nodes) stop() {
	for _, n := range ns {
		n.stop()
	}
}
