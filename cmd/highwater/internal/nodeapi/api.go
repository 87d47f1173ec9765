package nodeapi

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
	node "github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/lease"
)

// API is the HTTP API of the nodes at some URLs.
type API interface {
	// Ask queries the node at each URL for its status, and returns the responses in the order of urls.
	Ask(ctx context.Context, access setup.Access, urls []string) ([]survey.View, error)
	// Health checks the cluster's health, and Remove removes the node id from the cluster. Both present only the first
	// of access.APIKeys, and try the URLs in order.
	Health(ctx context.Context, access setup.Access, urls []string) (survey.Health, error)
	Remove(ctx context.Context, access setup.Access, urls []string, id string) error

	// Responding returns those of the addresses at which anything accepts a connection. isNode reports whether
	// addresses[0] is the API of a node, with a certificate that is trusted by the CAs in access.
	Responding(ctx context.Context, access setup.Access, addresses []string) (open []string, isNode bool)
	// BackUp writes a node's own state, which needs no quorum.
	BackUp(ctx context.Context, access setup.Access, url string, to io.Writer) error
	InspectBackup(content []byte) (Backup, error)
	// The remaining methods are the steps of highwater finish-recovery --resume.
	ReadPausedCluster(ctx context.Context, access setup.Access, urls []string) (recovery.Facts, error)
	Finish(ctx context.Context, access setup.Access, urls []string, plan *recovery.Plan) error
	Listen(ctx context.Context, access setup.Access, urls []string, progress func(string)) error
	Resume(ctx context.Context, access setup.Access, urls []string) error
}

// Backup describes an intact backup.
type Backup struct {
	ClusterID string
	TakenAt   time.Time
	Index     uint64
	LastToken lease.Token
	Level     int // the feature level that restoring the backup needs
}

// HTTP is the API of real nodes.
type HTTP struct {
	// Config, if set, returns the client's configuration, and the methods then ignore their parameter access.
	Config func(urls []string) client.Config
}

func (HTTP) Ask(ctx context.Context, access setup.Access, urls []string) ([]survey.View, error) {
	return setup.AskNodes(ctx, access, urls)
}

func (a HTTP) Health(ctx context.Context, access setup.Access, urls []string) (survey.Health, error) {
	c, nodes, err := a.NewClient(access, urls)
	if err != nil {
		return survey.Health{}, err
	}
	defer c.Close()
	return nodes.CheckCluster(ctx, c)
}

func (a HTTP) Remove(ctx context.Context, access setup.Access, urls []string, id string) error {
	c, _, err := a.NewClient(access, urls)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.RemoveNode(ctx, id)
}

// Responding implements [API]. Besides dialling each address, it sends an HTTP request to the first, which may be
// reachable only through an HTTP proxy.
func (HTTP) Responding(ctx context.Context, access setup.Access, addresses []string) (open []string, isNode bool) {
	open = make([]string, len(addresses))
	var dialing sync.WaitGroup
	for i, address := range addresses {
		dialing.Go(func() {
			if conn, err := (&net.Dialer{Timeout: survey.Timeout}).DialContext(ctx, "tcp", address); err == nil {
				conn.Close()
				open[i] = address
			}
		})
	}
	views, err := setup.AskNodes(ctx, access, []string{"https://" + addresses[0]})
	dialing.Wait()
	isNode = err == nil && (views[0].Err == nil || survey.IsRefusal(views[0].Err))
	if isNode || err == nil && views[0].FailedOnCertificate() {
		open[0] = addresses[0]
	}
	return slices.DeleteFunc(open, func(address string) bool { return address == "" }), isNode
}

// BackUp writes a backup of one node's local state to the writer. It tries each API key of access in turn, because the
// node may not have received the newest keys yet.
func (a HTTP) BackUp(ctx context.Context, access setup.Access, url string, to io.Writer) error {
	for ; ; access.APIKeys = access.APIKeys[1:] {
		c, _, err := a.NewClient(access, []string{url})
		if err != nil {
			return err
		}
		err = c.Backup(ctx, to, true)
		c.Close()
		if !survey.IsRefusal(err) || len(access.APIKeys) <= 1 {
			return err
		}
	}
}

func (HTTP) InspectBackup(content []byte) (Backup, error) {
	header, contents, err := node.InspectBackup(bytes.NewReader(content))
	return Backup{
		ClusterID: header.ClusterID, TakenAt: header.TakenAt, Index: header.Index, LastToken: header.LastToken, Level: contents.FeatureLevel,
	}, err
}

func (a HTTP) ReadPausedCluster(ctx context.Context, access setup.Access, urls []string) (recovery.Facts, error) {
	c, _, err := a.NewClient(access, urls)
	if err != nil {
		return recovery.Facts{}, err
	}
	defer c.Close()
	return recovery.ReadFacts(ctx, c)
}

func (a HTTP) Finish(ctx context.Context, access setup.Access, urls []string, plan *recovery.Plan) error {
	c, _, err := a.NewClient(access, urls)
	if err != nil {
		return err
	}
	defer c.Close()
	return recovery.CarryOut(ctx, c, plan)
}

func (a HTTP) Listen(ctx context.Context, access setup.Access, urls []string, progress func(string)) error {
	c, nodes, err := a.NewClient(access, urls)
	if err != nil {
		return err
	}
	defer c.Close()
	note := func(format string, args ...any) { progress(fmt.Sprintf(format, args...)) }
	return recovery.Cluster{Endpoints: nodes, Note: note}.Listen(ctx, nodes.AskAll(ctx))
}

func (a HTTP) Resume(ctx context.Context, access setup.Access, urls []string) error {
	c, nodes, err := a.NewClient(access, urls)
	if err != nil {
		return err
	}
	defer c.Close()
	began := time.Now()
	return recovery.Cluster{Endpoints: nodes, Note: func(string, ...any) {}}.Resume(ctx, nodes.AskAll(ctx), began, new(recovery.Resumption))
}

func (a HTTP) NewClient(access setup.Access, urls []string) (_ *client.Client, _ survey.Endpoints, err error) {
	var config client.Config
	if a.Config != nil {
		config = a.Config(urls)
	} else {
		config = client.Config{Endpoints: urls, APIKey: access.APIKeys[0]}
		if config.TLS, err = access.LoadTLS(); err != nil {
			return nil, survey.Endpoints{}, err
		}
	}
	config.RetryFor = 2 * time.Second
	c, err := client.New(config)
	return c, survey.Endpoints{URLs: config.Endpoints, Config: func() (client.Config, error) { return config, nil }}, err
}
