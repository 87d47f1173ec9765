package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
)

// shows repeats a command until its output matches a pattern, and returns that output.
func (n nodes) shows(t *testing.T, pattern string, args ...string) (text string) {
	t.Helper()
	args = append(args, n.at(0, 1, 2))
	testkit.Eventually(t, fmt.Sprint(args, " shows ", pattern), func() error {
		if _, text = runLine(t, args...); !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Errorf("got:\n%s", text)
		}
		return nil
	})
	return text
}

func TestStatusShowsPrioritiesPausesAndOneWarningForTheCluster(t *testing.T) {
	t.Parallel()
	n := newNodes(t, "--raft-timeout=1s", "--token-floor=0")
	n.start(0, 1)
	n.startWith(2, "--paused", "--leader-priority=7")
	n.AwaitReady(0, 1, 2)
	n.shows(t, "n1 is the leader", "leader", "transfer", "--to=n1")
	const warning = "tokens are not protected against a rollback of storage"
	const table = `CLUSTER +PRIORITY\n *n1 .* yes .* 0\n *n2 .* yes .* 0\n *n3 .* yes .* 7\n *n3: grants are paused; [^;\n]*\n` +
		` *n3: no handover while it is paused\n`
	list := n.shows(t, table, "node", "list")
	status := n.shows(t, `^(.*\n.*`+table+`  failure tolerance: 0\n){3}`, "status")
	for _, text := range []string{list, status} {
		if strings.Count(text, warning) != 1 || !strings.Contains(text, "\nwarning: "+warning) {
			t.Errorf("got:\n%s\nwant one line with %q", text, warning)
		}
	}
	n.shows(t, `(?s)("reason": ?"[^"]*`+warning+`.*){3}"leader_priority": ?7`, "node", "list", "--json")
	n.shows(t, `"own_reason":"grants are paused; [^;"]*","cluster_warning":"`+warning, "node", "list", "--json")
	expect(t, exitDone, "resumed n3", "resume", n.at(2))
	n.shows(t, `n3: no handover until 2\S+Z: an operator has made n1 the leader\n`, "node", "list")
	n.shows(t, `(?s)(failure tolerance: 1\n.*){3}`, "status")
}

func TestStatusAndHealthWarnOfDifferingKeys(t *testing.T) {
	operator, key := authLine(t, "--name=operator", "--right=admin:*")
	revoked, revokedKey := authLine(t, "--name=revoked", "--right=admin:*")
	t.Setenv("HIGHWATER_API_KEY", key)
	n := newNodes(t)
	for i, text := range []string{operator, "# a comment\n" + operator, revoked + operator} {
		path := filepath.Join(t.TempDir(), "keys")
		must(t, os.WriteFile(path, []byte(text), 0o600))
		n.startWith(i, "--auth-file", path)
	}
	all := n.at(0, 1, 2)
	const warning = "the nodes' API keys differ (n1, n2: "
	expect(t, exitDone, "healthy\nwarning: "+warning, "health", "--cluster", "--wait=1m", all)
	expect(t, exitDone, "warning: "+warning, "status", all)
	expect(t, exitDone, `"warnings":["`+warning, "status", "--json", all)
	const omitted = "warning: the API keys of n3 were not compared"
	expect(t, exitDone, omitted, "health", "--cluster", "--wait=1m", n.at(0, 1))
	n.shows(t, `(?s)(failure tolerance: 1\n.*){3}`, "status")
	if got := expect(t, exitDone, omitted, "status", n.at(0, 1)); strings.Contains(got, "differ") {
		t.Errorf("for nodes with the same keys, status printed %q, want no difference", got)
	}
	t.Setenv("HIGHWATER_API_KEY", revokedKey)
	expect(t, exitDone, n.Endpoint(0)+" refuses your key", "status", all)
	expect(t, exitFailed, n.Endpoint(0)+" refuses your key", "health", "--cluster", all)
}

func TestOneSurvivorIsHealthyWithWarnings(t *testing.T) {
	t.Parallel()
	missing := "http://" + testkit.FreeAddr(t)
	at, stray := "--endpoints="+startSingle(t)+","+missing, "warning: "+missing+" does not respond, and is not"
	awaitHealth(t, []string{at}, exitDone, "healthy\n", "is the only member", stray)
	expect(t, exitDone, stray, "status", at)
}

func TestMembersWhoseKeysWereNotComparedAreNamed(t *testing.T) {
	members := []wire.Node{
		{ID: "n1", HTTPAddr: "127.0.0.1:1", Healthy: true}, {ID: "n2", HTTPAddr: "127.0.0.1:2", Healthy: true},
		{ID: "n3", HTTPAddr: "n3.invalid:3", Healthy: true}, {ID: "down", HTTPAddr: "127.0.0.1:4"},
	}
	at := func(address, id, digest string) survey.View {
		seen := &wire.Cluster{ClusterID: "c", Node: id, Nodes: members, KeysDigest: digest}
		return survey.View{Endpoint: "https://" + address, Cluster: seen}
	}
	n1, n2 := at("127.0.0.1:1", "n1", "0a"), at("127.0.0.1:2", "n2", "0a")
	stopped := survey.View{Endpoint: "https://n3.invalid:3", Err: errors.New("no such host")}
	for name, c := range map[string]struct {
		views []survey.View
		want  string
	}{
		"an omitted member": {[]survey.View{n1, n2}, `^the API keys of n3 were not compared.*endpoints.*$`},
		"every member":      {[]survey.View{n1, n2, at("n3.invalid:3", "n3", "0a")}, `^$`},
		"a stopped member":  {[]survey.View{n1, n2, stopped}, `^$`},
		"one node":          {[]survey.View{n1, n1}, `^$`},
		"a load balancer":   {[]survey.View{at("127.0.0.8:1", "n1", "0a"), at("127.0.0.9:1", "n2", "0a")}, `^$`},
		"no auth file":      {[]survey.View{at("127.0.0.1:1", "n1", "none"), at("127.0.0.1:2", "n2", "none")}, `^$`},
	} {
		if got := strings.Join(endpointWarnings(t.Context(), c.views), "\n"); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("with %s, the warnings are %q, want %s", name, got, c.want)
		}
	}
}
