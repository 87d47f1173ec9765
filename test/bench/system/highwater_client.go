package system

import (
	"context"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/bench/load"
)

// goClient is package client with its defaults: retries, idempotency keys and batching.
type goClient struct{ client *client.Client }

func (h *Highwater) dialGo(addrs []string) (load.Client, error) {
	config := client.Config{APIKey: h.apiKey, TLS: h.tlsConfig}
	for _, addr := range addrs {
		config.Endpoints = append(config.Endpoints, h.url(addr))
	}
	c, err := client.New(config)
	if err != nil {
		return nil, err
	}
	return goClient{c}, nil
}

func (c goClient) Acquire(ctx context.Context, name string) (load.Lease, error) {
	grant, err := c.client.Acquire(ctx, lease.AcquireRequest{Resource: name, Holder: holder, TTL: ttl})
	return load.Lease{Name: name, Token: int64(grant.Token)}, err
}

func (c goClient) Wait(ctx context.Context, name string) (load.Lease, error) {
	grant, err := c.client.Acquire(ctx, lease.AcquireRequest{Resource: name, Holder: holder, TTL: ttl, Wait: maxWait})
	return load.Lease{Name: name, Token: int64(grant.Token)}, err
}

func (c goClient) Renew(ctx context.Context, l load.Lease) error {
	_, err := c.client.Renew(ctx, lease.RenewRequest{Resource: l.Name, Token: lease.Token(l.Token), TTL: ttl})
	return err
}

func (c goClient) Release(ctx context.Context, l load.Lease) error {
	return c.client.Release(ctx, lease.ReleaseRequest{Resource: l.Name, Token: lease.Token(l.Token)})
}

func (c goClient) Next(ctx context.Context, sequence string) (int64, error) {
	values, err := c.client.Next(ctx, lease.NextRequest{Name: sequence, Count: 1})
	return int64(values.First), err
}

func (c goClient) Close() { _ = c.client.Close() }
