package recovery

import (
	"fmt"
	"strings"
	"testing"
)

func TestChooseTakesTheNewestDiskOrRefuses(t *testing.T) {
	disk := func(node, cluster string, term, index uint64) Disk {
		return Disk{Node: node, Report: Report{FoundCluster: cluster, Term: term, Index: index, Members: strings.Fields("a b c d e")}}
	}
	long, late, empty, corrupt := disk("a", "x", 2, 90), disk("b", "x", 3, 10), Disk{Node: "c"}, Disk{Node: "d", Problem: "bad checksum"}
	for _, c := range []struct {
		source Source
		disks  []Disk
		want   string
	}{
		{Source{}, []Disk{long, late, empty, corrupt}, "{b [] []}"},
		{Source{}, []Disk{long, disk("b", "x", 2, 91)}, "{b [] []}"},
		{Source{}, []Disk{late, disk("retired", "x", 1, 5), long}, "{b [] []}"},
		{Source{}, []Disk{long, late, disk("c", "x", 1, 1)}, "a majority of the members has data (a, b, c)"},
		{Source{}, []Disk{long, disk("b", "y", 1, 1)}, "from different clusters"},
		{Source{}, []Disk{empty, corrupt}, "or --without-backup. d: bad checksum"},
		{Source{Survivor: "a"}, []Disk{long, late, disk("c", "y", 9, 9)}, "{a [b] []}"},
		{Source{Survivor: "d"}, []Disk{long, corrupt}, "d has no data that can be read: bad checksum"},
		{Source{Survivor: "z"}, []Disk{long}, "z has no data that can be read]"},
		{Source{Rebuilds: true}, []Disk{empty}, "{ [] []}"},
		{Source{Rebuilds: true}, []Disk{empty, long}, "[a has data, which may be newer"},
		{Source{Rebuilds: true}, []Disk{empty, corrupt}, "[d has data, which may be newer"},
		{Source{Rebuilds: true, DiscardData: true}, []Disk{long, corrupt}, "{ [] []}"},
	} {
		if got := fmt.Sprint(c.source.Choose(c.disks)); !strings.Contains(got, c.want) {
			t.Errorf("%+v chose %s among %v, want %s", c.source, got, c.disks, c.want)
		}
	}
}
