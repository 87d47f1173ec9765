package fencehttp_test

import (
	"net/url"
	"strings"
	"testing"
)

func TestRenameMustStayWithinItsLease(t *testing.T) {
	const bad = "400 bad-request"
	for _, s3 := range []bool{true, false} {
		simulateStore(t, func(t *testing.T, p *simulated) {
			p.config.S3, p.config.LiteralPaths = s3, true
			p.config.Rules = append(p.config.Rules, "* /whole/{key...} => whole")
			p.restart()
			for _, c := range []struct{ want, destination, source string }{
				{"200", "/b/mine/a", "mine/b"},
				{"200", "/b/mine/a", "/mine%2Fx+y%3F"},
				{"200", "/b/mine/a", "tmp/b"},
				{"200", "/b/tmp/a", "tmp/b"},
				{"200", "/whole/a", "/whole/b"},
				{bad, "/b/mine/a", "theirs/a"},
				{bad, "/b/mine/a", "%74heirs%2Fa"},
				{bad, "/b/mine/a", "/b/theirs/a"},
				{bad, "/b/b/a", "b/theirs/a"},
				{bad, "/b/mine/a", "b/mine/a"}, // which may be a key of the lease b
				{bad, "/b/tmp/a", "theirs/a"},
				{bad, "/b/mine/a", "mine/../theirs/a"},
				{bad, "/b/c%2B%2B/a", "c++/b"},
				{bad, "/each/a%3Fx", "a?x"},
				{bad, "/b/mine/a", "top"},
				{bad, "/b/mine/a", "mine/%zz"},
				{bad, "/whole/a", ""},
			} {
				target := c.destination + "?renameObject"
				p.want(c.want, "PUT", target, "", token(42, "X-Amz-Rename-Source", c.source))
				p.want(c.want, "PUT", target+"&x-amz-rename-source="+url.QueryEscape(c.source), "", token(42))
			}
			got := p.want(bad, "PUT", "/b/mine/a?renameObject", "", token(42, "X-Amz-Rename-Source", "mine/b", "X-Amz-Rename-Source", "theirs/a"))
			if !strings.Contains(got.problem.Detail, "needs the lease theirs") {
				t.Errorf("a rename with two sources got %v, want the lease that one needs", got)
			}
		})
	}
}
