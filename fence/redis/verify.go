package redis

import (
	"context"
	"fmt"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/finding"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/lease"
)

// Inspection describes a server's guard.
type Inspection struct {
	Server   string          `json:"server"`
	Level    fence.Level     `json:"level"`
	Findings []fence.Finding `json:"findings"`
	Marks    int64           `json:"marks"`   // the number of marks in the client's database
	Highest  lease.Token     `json:"highest"` // the highest mark, including the minimum mark
	Least    lease.Token     `json:"least"`   // the minimum mark
	// Resets holds the latest 20 resets of the client's database, newest first.
	Resets []fence.ResetRecord `json:"resets,omitempty"`
}

// Verify checks, without writing, that the guard's library of Redis functions is intact and that the server's settings
// keep marks durable. It scans every key in the client's database, in batches that do not block the server.
func Verify(ctx context.Context, rdb *goredis.Client) (r Inspection, err error) {
	err = onGuard(ctx, rdb, func(d *deployment) (err error) {
		r, err = d.verify(ctx)
		r.Level = fence.LevelOf(fence.LevelCooperative, r.Findings)
		return err
	})
	return r, err
}

func (d *deployment) verify(ctx context.Context) (Inspection, error) {
	r := Inspection{Server: d.nodes[0].info.server(), Least: d.least, Highest: d.least, Findings: []fence.Finding{{
		Effect: fence.Weakens, Subject: "Redis",
		Text: "runs functions with the caller's permissions, so writers can bypass the guard",
	}}}
	if d.clustered {
		r.Findings = append(r.Findings, fence.Finding{
			Effect: fence.Note, Subject: "cluster", Text: fmt.Sprint("primaries checked: ", len(d.nodes)),
		})
	}
	if err := d.each(func(n node) error { return d.inspect(ctx, n, &r) }); err != nil {
		return r, err
	}
	t, err := d.witnesses(ctx)
	if err != nil {
		return r, err
	}
	if t.lostMarks() {
		r.Findings = append(r.Findings, fence.Finding{Effect: fence.Broken, Subject: "marks", Text: lost.Finding})
	}
	r.Resets, err = recentResets(ctx, d.keys)
	return r, err
}

// inspect adds one node's findings and marks to r.
func (d *deployment) inspect(ctx context.Context, n node, r *Inspection) error {
	where := ""
	if d.clustered {
		where = " (on " + n.Options().Addr + ")"
	}
	find := func(effect fence.Effect, subject, format string, args ...any) {
		text := fmt.Sprintf(format, args...) + where
		r.Findings = append(r.Findings, fence.Finding{Effect: effect, Subject: subject, Text: text})
	}
	s, lib := n.info, n.library
	switch {
	case !n.guarded():
		find(fence.Broken, "guard", "is missing; run highwater fence install TARGET")
	case lib.least < d.least:
		r.Least = min(r.Least, lib.least)
		find(fence.Broken, "guard", "has the minimum mark %d, not %d; run highwater fence install TARGET",
			lib.least, d.least)
	case lib.shortcoming() != "":
		r.Findings = append(r.Findings, finding.Warning("guard",
			"is from an earlier release, which "+lib.shortcoming()+"; run highwater fence install TARGET"+where))
	case lib.code != code(lib.least):
		find(fence.Broken, "guard", "the library %s differs from this version's; reinstall it", lib.name)
	}
	if s["role"] != "master" {
		find(fence.Broken, "role", "the server is a replica; writes are checked on its primary")
	}
	if s["connected_slaves"] != "0" {
		find(fence.Note, "replicas",
			"are asynchronous: one that is promoted may accept old tokens until marks are raised")
	}
	if s.evictsMarks() {
		find(fence.Broken, "maxmemory-policy", "is %s, which can evict marks; use noeviction or volatile-*; %s",
			s["maxmemory_policy"], cacheAdvice)
	}
	if s["aof_enabled"] != "1" {
		find(fence.Broken, "appendonly", "is no: a crash reverts marks to the last snapshot; "+
			"run CONFIG SET appendonly yes on each server, wait for the rewrite, and only then save the setting, "+
			"or a restart loses every key; see docs/guards/redis.md")
	}
	for _, setting := range []struct{ name, want, otherwise string }{
		{"appendfsync", "always", "a power failure loses acknowledged marks"},
		{"no-appendfsync-on-rewrite", "no", "a power failure during a rewrite loses acknowledged marks"},
	} {
		// Tolerate an error reply, because some managed services deny CONFIG.
		got, err := n.ConfigGet(ctx, setting.name).Result()
		switch value, ok := got[setting.name]; {
		case err != nil && !isErrorReply(err):
			return err
		case !ok:
			find(fence.Weakens, setting.name, "cannot be read by this user: it must be %s", setting.want)
		case value != setting.want:
			find(fence.Broken, setting.name, "is %s: %s; it must be %s", value, setting.otherwise, setting.want)
		}
	}
	var expiring []string
	err := scan(ctx, n.Client, func(m mark) error {
		r.Marks++
		r.Highest = max(r.Highest, m.token)
		if m.hasTTL {
			expiring = append(expiring, m.key)
		}
		return nil
	})
	if len(expiring) > 0 {
		find(fence.Broken, "marks", "%d will expire, such as %s: PERSIST them", len(expiring), expiring[0])
	}
	return err
}

// server returns the product and its version.
func (i info) server() string {
	if v := i["valkey_version"]; v != "" {
		return "Valkey " + v
	}
	return "Redis " + i["redis_version"]
}

// isErrorReply reports whether err is a reply from the server, as opposed to a connection failure.
func isErrorReply(err error) bool {
	_, ok := err.(goredis.Error)
	return ok
}

// access lists the server's enabled users and their permissions.
func access(ctx context.Context, rdb *goredis.Client) ([]conform.Access, error) {
	users, err := rdb.ACLList(ctx).Result()
	if isErrorReply(err) {
		return []conform.Access{{Who: "users", What: "the server", May: "not known: ACL LIST is refused"}}, nil
	}
	var all []conform.Access
	for _, line := range users { // user NAME on #password ~key-pattern +command …
		words := strings.Fields(line)
		if len(words) < 3 || words[2] != "on" {
			continue
		}
		var keys, commands []string
		for _, w := range words[3:] {
			switch w[0] {
			case '~', '%':
				keys = append(keys, w)
			case '+', '-':
				commands = append(commands, w)
			}
		}
		all = append(all, conform.Access{
			Who: words[1], What: "keys " + strings.Join(keys, " "),
			May: strings.Join(commands, " ") + ", also bypassing the guard",
		})
	}
	return all, err
}
