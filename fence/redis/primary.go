package redis

import (
	"cmp"
	"context"
	"errors"
	"net"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/internal/hint"
)

var errSentinel = hint.With(errors.New("the address is a Sentinel, not the primary"),
	"use the address that SENTINEL GET-MASTER-ADDR-BY-NAME returns")

func (i info) sentinel() bool { return cmp.Or(i["redis_mode"], i["server_mode"]) == "sentinel" }

// notPrimary returns an error for a Sentinel or a standalone replica. It accepts a replica in a cluster, from which the
// primaries can be found.
func (i info) notPrimary() error {
	switch {
	case i.sentinel():
		return errSentinel
	case i["role"] == "slave" && i["cluster_enabled"] != "1":
		return hint.With(errors.New("the server is a replica, not the primary"),
			"use the primary's address; this server replicates %s", net.JoinHostPort(i["master_host"], i["master_port"]))
	}
	return nil
}

// requirePrimary fails if the server is a Sentinel or a standalone replica. Call it before changing the guard. It
// ignores a failure of INFO, because the change that follows reports its own error.
func requirePrimary(ctx context.Context, rdb *goredis.Client) error {
	i, _ := readInfo(ctx, rdb)
	return i.notPrimary()
}
