package client_test

import (
	"bytes"
	"log"
	"strings"
	"testing"

	"github.com/highwater/highwater/client"
)

func TestEndpointsOfDifferentClustersAreReportedOnce(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	refuseAs := func(id string) step {
		return say(503, problem("no-leader", 503, `,"applied":"no"`), "Highwater-Cluster", id)
	}
	s := new(script).then(refuseAs("x"), refuseAs(""), refuseAs("y"), refuseAs("x"), refuseAs("y"), released)
	check(t, calls["release"](t.Context(), newClient(t, s, client.Config{})))
	const want = `endpoints http://n1 and http://n3 belong to different clusters ("x", "y")`
	if got := logged.String(); !strings.Contains(got, want) || strings.Count(got, "\n") != 1 {
		t.Errorf("logged %q", got)
	}
}
