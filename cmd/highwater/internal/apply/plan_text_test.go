package apply

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// shown returns the lines of a plan, with their details.
func (w world) shown() (lines []string) {
	p := w.decide()
	for _, line := range p.lines(w.facts) {
		lines = append(append(lines, line.Text), line.Details...)
	}
	return lines
}

func TestPlanShowsOnlyValuesThatAreNoSecret(t *testing.T) {
	w := newWorld()
	w.PublicSettings = []string{"HIGHWATER_PPROF", "HIGHWATER_JOIN", "HIGHWATER_AUDIT_LOG", "HIGHWATER_CLUSTER_ADDR", "HIGHWATER_AUTH_FILE"}
	for _, line := range []string{
		"HIGHWATER_PPROF=true", "HIGHWATER_CLUSTER_ADDR=:8401", `HIGHWATER_AUDIT_LOG="/a b"`, "HIGHWATER_API_KEY=other",
		"HIGHWATER_JOIN=https://user:password@n1", "HIGHWATER_AUTH_FILE=hwk_pasted", "HIGHWATER_TYPO=password", "AWS_SECRET=password",
	} {
		w.set("n2", line)
	}
	want := []string{
		"AWS_SECRET: (unset) -> (hidden)",
		"HIGHWATER_API_KEY: (hidden) -> (hidden)",
		`HIGHWATER_AUDIT_LOG: (unset) -> "/a b"`,
		"HIGHWATER_AUTH_FILE: (unset) -> (hidden)",
		"HIGHWATER_CLUSTER_ADDR: 10.0.0.2:8401 -> :8401",
		"HIGHWATER_JOIN: (unset) -> (hidden)",
		"HIGHWATER_PPROF: (unset) -> true",
		"HIGHWATER_TYPO: (unset) -> (hidden)",
	}
	if got := w.shown(); !slices.Equal(got[1:], want) {
		t.Errorf("the plan is\n%s\nwant a restart with\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestPlanNamesAddedAndRevokedKeys(t *testing.T) {
	w := newWorld()
	w.write(all, authFile, keyLine("join")+keyLine("new"))
	if got, want := w.shown()[:3], []string{"copy to n1: keys (+new -app)", "add the API key new", "revoke the API key app"}; !slices.Equal(got, want) {
		t.Errorf("the plan begins with %q, want %q", got, want)
	}
}

func TestPlanShowsHostsAndVersions(t *testing.T) {
	for offered, want := range map[string]string{
		"v0.99.0":  "[10.0.0.1 v0.100.0 10.0.0.2 v0.100.0 -> v0.99.0 (DOWNGRADE) 10.0.0.3 v0.100.0 10.0.0.4 none -> v0.99.0]",
		"v0.100.1": "[10.0.0.1 v0.100.0 10.0.0.2 v0.100.0 -> v0.100.1 10.0.0.3 v0.100.0 10.0.0.4 none -> v0.100.1]",
	} {
		w := newWorld()
		w.addBlank("n4")
		w.offer(testLevel)
		w.MaxRestarts = new(1)
		w.each(all, func(m *machine) { m.runningVersion = "v0.100.0" })
		w.each(all+" n4", func(m *machine) { m.check.version = offered })
		p := w.decide()
		var got []string
		for _, n := range p.nodes(w.facts) {
			got = append(got, n.Host, n.Versions())
		}
		if fmt.Sprint(got) != want || !slices.Contains(w.shown(), "version: "+got[3]) {
			t.Errorf("with %s, the nodes are %v and the plan is %q; want %s, and the same in the restart of n2", offered, got, w.shown(), want)
		}
	}
}
