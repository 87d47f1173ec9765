package fenceredis

import (
	"context"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence/internal/redisonce"
)

// call runs a function of the guard. go-redis may resend the call after losing a reply only if repeatable is set.
func call(ctx context.Context, db DB, repeatable bool, function string, keys []string, args []any) *redis.Cmd {
	if client, ok := db.(redisonce.Processor); ok && !repeatable {
		return redisonce.FCall(ctx, client, function, keys, args...)
	}
	return db.FCall(ctx, function, keys, args...)
}

// isRepeatable reports whether a second run leaves the same value and gives the same reply. That is not so for HSET or
// DEL, whose replies count what they have changed.
func isRepeatable(command string, args []any) bool {
	switch strings.ToUpper(command) {
	case "SETEX", "PSETEX":
		return true
	case "SET":
		if len(args) == 3 {
			option, _ := args[1].(string)
			return slices.Contains([]string{"EX", "PX", "EXAT", "PXAT"}, strings.ToUpper(option))
		}
		return len(args) == 1
	}
	return false
}
