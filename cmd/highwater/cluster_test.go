package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
)

// nodes is a cluster that runs this test binary.
type nodes struct {
	*clustertest.Cluster
	t *testing.T
}

// newNodes returns three nodes that do not run yet.
func newNodes(t *testing.T, flags ...string) nodes {
	t.Helper()
	return nodes{clustertest.New(t, clustertest.Config{Binary: command(t), Args: flags}), t}
}

func startNodes(t *testing.T, flags ...string) nodes {
	t.Helper()
	return nodes{clustertest.Start(t, clustertest.Config{Binary: command(t), Args: flags}), t}
}

// startAlone starts a cluster of one node with small tokens, and also returns its --endpoints flag.
func startAlone(t *testing.T, flags ...string) (n nodes, at string) {
	t.Helper()
	n = nodes{clustertest.Start(t, clustertest.Config{Binary: command(t), Nodes: 1, TokenFloor: "0", Args: flags}), t}
	return n, n.at(0)
}

// startSingle is startAlone for a test that only needs the URL.
func startSingle(t *testing.T, flags ...string) string {
	t.Helper()
	n, _ := startAlone(t, flags...)
	return n.Endpoint(0)
}

func nodeID(i int) string { return fmt.Sprint("n", i+1) }

// at returns the --endpoints flag for some nodes.
func (n nodes) at(some ...int) string {
	var urls []string
	for _, i := range some {
		urls = append(urls, n.Endpoint(i))
	}
	return "--endpoints=" + strings.Join(urls, ",")
}

func (n nodes) start(some ...int) {
	n.t.Helper()
	for _, i := range some {
		must(n.t, n.Start(i))
	}
}

func (n nodes) kill(some ...int) {
	n.t.Helper()
	for _, i := range some {
		must(n.t, n.Kill(i))
	}
}

// startWith starts a node with flags of its own, which replace any earlier ones.
func (n nodes) startWith(i int, flags ...string) {
	n.t.Helper()
	n.UseFlags(i, command(n.t), flags...)
	n.start(i)
}

// restart kills a node, and returns when it is ready again with these flags.
func (n nodes) restart(i int, flags ...string) {
	n.t.Helper()
	n.kill(i)
	n.startWith(i, flags...)
	n.AwaitReady(i)
}

// awaitExit returns a node's exit code.
func (n nodes) awaitExit(i int) int {
	n.t.Helper()
	testkit.Until(n.t, nodeID(i)+" to exit", func() bool { return !n.Process(i).Running() })
	return n.Process(i).ExitCode()
}

func (n nodes) awaitLog(i int, text string) {
	n.t.Helper()
	testkit.Until(n.t, nodeID(i)+" to log "+text, func() bool { return strings.Contains(n.Log(i), text) })
}

// client returns a client that makes one attempt, at one node.
func (n nodes) client(i int) *client.Client {
	n.t.Helper()
	c, err := client.New(client.Config{Endpoints: []string{n.Endpoint(i)}, OneAttempt: true})
	must(n.t, err)
	return c
}

// awaitReady waits for a node that a test has started by itself.
func awaitReady(t *testing.T, url string) {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: []string{url}, OneAttempt: true})
	must(t, err)
	defer c.Close()
	testkit.Eventually(t, url+" to be ready", func() error { return c.Ready(t.Context()) })
}
