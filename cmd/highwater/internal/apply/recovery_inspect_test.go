package apply

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/httpapi/wire"
)

func TestLostFilesAreFoundOnEverySupportedVersion(t *testing.T) {
	got := lostTheirFiles(wire.Cluster{Nodes: []wire.Node{
		{ID: "n1", FilesDisappeared: true, Reason: "a write to the disk has been pending"},
		{ID: "n2", Version: "v0.17.0", Reason: "the node's files have disappeared from /var/lib/highwater (wal)"},
		{ID: "n3", Reason: "no leader"},
	}})
	if !slices.Equal(got, []string{"n1", "n2"}) {
		t.Errorf("lostTheirFiles = %v, want n1 and n2", got)
	}
}
