package server

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestDevHasNoWarning(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Parallel()
	dev, err := Dev{Nodes: 1, LogLevel: "error"}.Start(t.Context(), t.Output())
	must(t, err)
	defer dev.Close()
	if got := dev.nodes[0].cluster.Status().Nodes[0]; !got.Healthy || strings.Contains(got.Reason, "not protected") {
		t.Errorf("the node's status is %+v, want it healthy without a warning about its tokens", got)
	}
}
