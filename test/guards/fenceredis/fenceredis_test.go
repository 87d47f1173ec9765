package fenceredis_test

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/test/internal/redistest"
)

func open(t testing.TB) {
	t.Helper()
	rdb = redistest.Start(t, redistest.Durable...).Client(t)
	if _, err := redis.Install(t.Context(), rdb); err != nil {
		t.Fatal(err)
	}
}

func TestExampleCommitsItsWrite(t *testing.T) {
	open(t)
	Example()
	if got, err := rdb.Get(t.Context(), fenceredis.Key(resource, "amount")).Result(); err != nil || got != "107" {
		t.Errorf("the amount is %q, %v", got, err)
	}
}

func TestRejectionsAreTranslated(t *testing.T) {
	open(t)
	key := fenceredis.Key(resource, "amount")
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 42, Holder: "b"})
	if err := fenceredis.Exec(t.Context(), rdb, resource, key, "SET", "1").Err(); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("without a token: %v", err)
	}
	if err := fenceredis.Seal(t.Context(), rdb); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("seal without a token: %v", err)
	}
	if err := fenceredis.Exec(ctx, rdb, resource, key, "SET", "107").Err(); err != nil {
		t.Fatal(err)
	}
	other := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 42, Holder: "c"})
	var conflict *fence.ConflictError
	if err := fenceredis.Seal(other, rdb); !errors.As(err, &conflict) || conflict.Token != 42 || conflict.Resource != resource || other.Err() == nil {
		t.Errorf("another holder: %v, context %v", err, other.Err())
	}
	late := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 41})
	var stale *fence.StaleTokenError
	err := fenceredis.Exec(late, rdb, resource, key, "DEL").Err()
	if !errors.As(err, &stale) || stale.Token != 41 || stale.HighWater != 42 || stale.Resource != resource || late.Err() == nil || ctx.Err() != nil {
		t.Errorf("late: %v, context %v", err, late.Err())
	}
}

// BenchmarkCostRedis compares a guarded SET with a plain one.
func BenchmarkCostRedis(b *testing.B) {
	open(b)
	ctx := fence.WithToken(b.Context(), fence.Token{Resource: resource, Number: 42, Holder: "b"})
	key := fenceredis.Key(resource, "amount")
	cost.Compare(b, 1, func() error { return rdb.Set(ctx, "plain", "107", 0).Err() },
		func() error { return fenceredis.Exec(ctx, rdb, resource, key, "SET", "107").Err() })
}
