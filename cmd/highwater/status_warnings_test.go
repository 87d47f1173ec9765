package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// shows repeats a command until its output matches a pattern, and returns that output.
func (n *nodes) shows(t *testing.T, pattern string, args ...string) (text string) {
	t.Helper()
	args = append(args, "--endpoints=http://"+strings.Join(n.http[:3], ",http://"))
	eventually(t, fmt.Sprint(args, " shows ", pattern), func(context.Context) error {
		if _, text = n.run(t, args...); !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Errorf("got:\n%s", text)
		}
		return nil
	})
	return text
}

func TestStatusShowsPrioritiesPausesAndOneWarningForTheCluster(t *testing.T) {
	t.Parallel()
	n := newNodes(t, "--raft-timeout=1s", "--token-floor=0")
	n.start(t, 0)
	n.start(t, 1)
	n.flags = append(n.flags, "--paused", "--leader-priority=7")
	n.start(t, 2)
	n.ready(t, 0, 1, 2)
	const warning = "tokens are not protected against a rollback of storage"
	const table = `CLUSTER +PRIORITY\n *n1 .* yes .* 0\n *n2 .* yes .* 0\n *n3 .* yes .* 7\n *n3: grants are paused; [^;\n]*\n`
	list := n.shows(t, table, "node", "list")
	status := n.shows(t, `^(.*\n.*`+table+`  failure tolerance: 0\n){3}`, "status")
	for _, text := range []string{list, status} {
		if strings.Count(text, warning) != 1 || !strings.Contains(text, "\nwarning: "+warning) {
			t.Errorf("got:\n%s\nwant one line with %q", text, warning)
		}
	}
	n.shows(t, `(?s)("reason": ?"[^"]*`+warning+`.*){3}"leader_priority": ?7`, "node", "list", "--json")
	n.must(t, exitDone, "resumed n3", "resume", "--endpoints=http://"+n.http[2])
	n.shows(t, `(?s)(failure tolerance: 1\n.*){3}`, "status")
}

func TestDevHasNoWarning(t *testing.T) {
	fullSuiteOnly(t)
	t.Parallel()
	dev, err := (&Dev{Nodes: 1, LogLevel: "error"}).Start(t.Context(), t.Output())
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	if got := dev.nodes[0].cluster.Status().Nodes[0]; !got.Healthy || strings.Contains(got.Reason, "not protected") {
		t.Errorf("the node's status is %+v, want it healthy without a warning about its tokens", got)
	}
}
