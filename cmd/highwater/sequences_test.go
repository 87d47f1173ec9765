package main

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/highwater/highwater/httpapi/wire"
)

// It bypasses the client, which would read the number from the text.
func TestEveryNodeReportsTheLowestStart(t *testing.T) {
	t.Parallel()
	n := startNodes(t)
	expect(t, exitDone, "", "sequence", "start", "s", "1000", n.at(0, 1, 2))
	expect(t, exitDone, "", "sequence", "delete", "s", n.at(0, 1, 2))
	for i := range 3 {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, n.Endpoint(i)+"/v1/sequences/s",
			strings.NewReader(`{"start":5}`))
		must(t, err)
		request.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(request)
		must(t, err)
		var problem wire.Problem
		must(t, json.NewDecoder(response.Body).Decode(&problem))
		response.Body.Close()
		if problem.LowestStart != 1000 {
			t.Errorf("%s refused the start with %+v, want the lowest start 1000", nodeID(i), problem)
		}
	}
}
