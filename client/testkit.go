package client

import (
	"context"

	"github.com/highwater/highwater/internal/testhooks"
)

func init() {
	testhooks.RenewNow = func(ctx context.Context, c any) {
		for _, k := range c.(*Client).keepers.all() {
			k.record(k.renew(ctx))
		}
	}
	testhooks.OpenSockets = func(client any) {
		c := client.(*Client)
		for _, to := range c.routes() {
			to.pools.short.OpenSocket(c.open, to.pools.endpoint, c.authorization())
		}
	}
	testhooks.MarkPooled = func(h any) { h.(*Held).pooled = true }
}
