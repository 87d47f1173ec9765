package repo

import (
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestProxyUnitIsAsHardenedAsTheNodes(t *testing.T) {
	proxy := testkit.Read(t, "deploy/highwater-proxy.service")
	ownToNode := regexp.MustCompile(`^(#|Logs|RestartSec|TimeoutStopSec)|(?i:highwater)`)
	for line := range strings.Lines(testkit.Read(t, "deploy/highwater.service")) {
		if !ownToNode.MatchString(line) && !strings.Contains(proxy, "\n"+line) {
			t.Errorf("deploy/highwater-proxy.service lacks the node's %s", line)
		}
	}
}
