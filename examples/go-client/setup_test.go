package goclient_test

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/httpapi/wire"
)

var (
	ctx = context.Background()
	// c is a client of an empty cluster. An application calls client.New with the result of client.ConfigFromEnv.
	c *client.Client
	// db has the guarded table invoices, as highwater fence install leaves it.
	db *sql.DB
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "highwater-examples-")
	check(err)
	defer os.RemoveAll(dir)

	node, endpoint := startNode(filepath.Join(dir, "n1"))
	defer node.Close(ctx)
	c, err = client.New(client.Config{Endpoints: []string{endpoint}, RetryFor: time.Minute}) // it outlasts the first election
	check(err)
	defer c.Close()

	db = openInvoices(filepath.Join(dir, "billing.db"))
	defer db.Close()
	m.Run()
}

// authority adds the method that a node lacks to implement httpapi.Authority.
type authority struct{ *cluster.Node }

func (authority) AddNode(context.Context, wire.AddNode) (string, error) {
	return "", errors.ErrUnsupported
}

// startNode starts a cluster of one node in this process. An application's tests call clienttest.New instead, which needs
// a *testing.T.
func startNode(dir string) (node *cluster.Node, endpoint string) {
	peers, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	api, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	node, err = cluster.Open(ctx, cluster.Config{
		NodeID: "n1", DataDir: dir, ClusterListener: peers, InitialCluster: "n1=" + peers.Addr().String(),
	})
	check(err)
	go httpapi.NewServer(httpapi.Config{
		Authority: authority{node},
		Cluster:   func() wire.Cluster { return wire.Cluster{Node: "n1", Leader: node.Status().Leader} },
	}).Serve(api)
	return node, "http://" + api.Addr().String()
}

func openInvoices(file string) *sql.DB {
	check(os.WriteFile(file, nil, 0o600))
	db, err := sqlite.Open(file)
	check(err)
	_, err = db.Exec("CREATE TABLE invoices (id text PRIMARY KEY, amount int); INSERT INTO invoices VALUES ('B-1042', 100)")
	check(err)
	_, err = sqlite.Install(ctx, db, sqlite.InstallOptions{Table: "invoices", Resource: "'invoices/' || id"})
	check(err)
	return db
}
