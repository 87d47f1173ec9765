package main

import (
	"slices"
	"testing"
)

func TestFailoverIsComparedWithTheShortestPeer(t *testing.T) {
	b := &benchmark{options: options{Systems: []string{"go-client", "highwater", "baseline", "etcd", "zookeeper"}}}
	c, _ := b.failoverContenders()
	gaps := outages{c[0]: {{20, 40}, {100}}, c[1]: {{400}}, c[2]: {{1100, 1200}, {1300}}, c[3]: {{900, 1000}, {2000}}}
	if got, want := gaps.row(c, median), []string{"40", "400", "1,200", "1,000", "25.00 (20.00–31.67)"}; !slices.Equal(got, want) {
		t.Errorf("median: got %q, want %q", got, want)
	}
	if got, want := gaps.row(c, slices.Max), []string{"100", "400", "1,300", "2,000", "13.00 (13.00–30.00)"}; !slices.Equal(got, want) {
		t.Errorf("worst: got %q, want %q", got, want)
	}
	if got, want := gaps.row(c[:2], median), []string{"40", "400", absent}; !slices.Equal(got, want) {
		t.Errorf("no peer: got %q, want %q", got, want)
	}
}
