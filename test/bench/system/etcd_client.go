package system

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/highwater/highwater/test/bench/load"
)

// etcdClient attaches all its keys to one session, so that an acquire is one commit. Tokens are revisions.
type etcdClient struct {
	client    *clientv3.Client
	session   *concurrency.Session
	keepAlive etcdserverpb.Lease_LeaseKeepAliveClient
}

func (Etcd) dial(ctx context.Context, addrs []string) (load.Client, error) {
	c, err := connectEtcd(addrs...)
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(c, concurrency.WithContext(ctx))
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return &etcdClient{client: c, session: session}, nil
}

func (c *etcdClient) Acquire(ctx context.Context, name string) (load.Lease, error) {
	response, err := c.client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(name), "=", 0)).
		Then(clientv3.OpPut(name, "", clientv3.WithLease(c.session.Lease()))).
		Commit()
	if err != nil {
		return load.Lease{}, err
	}
	if !response.Succeeded {
		return load.Lease{}, fmt.Errorf("%s is held", name)
	}
	return load.Lease{Name: name, Token: response.Header.Revision}, nil
}

func (c *etcdClient) Wait(ctx context.Context, name string) (load.Lease, error) {
	mutex := concurrency.NewMutex(c.session, name)
	if err := mutex.Lock(ctx); err != nil {
		return load.Lease{}, err
	}
	return load.Lease{Name: mutex.Key(), Token: mutex.Header().Revision}, nil
}

// Renew uses the client's only synchronous renewal, which opens a stream per call.
func (c *etcdClient) Renew(ctx context.Context, _ load.Lease) error {
	_, err := c.client.KeepAliveOnce(ctx, c.session.Lease())
	return err
}

// RenewOnStream reuses one stream, as the client's background renewals do.
func (c *etcdClient) RenewOnStream(ctx context.Context, l load.Lease) (err error) {
	if c.keepAlive == nil {
		if c.keepAlive, err = clientv3.RetryLeaseClient(c.client).LeaseKeepAlive(ctx); err != nil {
			return err
		}
	}
	if err := c.keepAlive.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(c.session.Lease())}); err != nil {
		return err
	}
	response, err := c.keepAlive.Recv()
	if err == nil && response.TTL <= 0 {
		return fmt.Errorf("%s expired", l.Name)
	}
	return err
}

func (c *etcdClient) Release(ctx context.Context, l load.Lease) error {
	response, err := c.client.Delete(ctx, l.Name)
	if err == nil && response.Deleted != 1 {
		return fmt.Errorf("%s was not held", l.Name)
	}
	return err
}

// Next returns the revision of a put. Like a Highwater sequence, revisions increase and may have gaps.
func (c *etcdClient) Next(ctx context.Context, sequence string) (int64, error) {
	response, err := c.client.Put(ctx, sequence, "")
	if err != nil {
		return 0, err
	}
	return response.Header.Revision, nil
}

func (c *etcdClient) Close() {
	_ = c.session.Close()
	_ = c.client.Close()
}
