package client

import (
	"context"

	"github.com/highwater/highwater/internal/testkit"
)

func init() {
	testkit.RenewNow = func(ctx context.Context, c any) {
		for _, k := range c.(*Client).keepers.all() {
			k.record(k.renew(ctx))
		}
	}
	testkit.MarkPooled = func(h any) { h.(*Held).pooled = true }
}
