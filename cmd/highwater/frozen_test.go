package main

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

func TestFrozenSequencesAreCounted(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	wantFrozen := func(count int) {
		t.Helper()
		response, err := http.Get(n.Endpoint(0) + "/metrics")
		must(t, err)
		defer response.Body.Close()
		if text, _ := io.ReadAll(response.Body); !strings.Contains(string(text), fmt.Sprintf("\nhighwater_frozen_sequences %d\n", count)) {
			t.Errorf("highwater_frozen_sequences is not %d", count)
		}
		if seen, err := n.client(0).Cluster(t.Context()); err != nil || seen.FrozenSequenceCount != count {
			t.Errorf("Cluster() counts %d frozen sequences (error %v), want %d", seen.FrozenSequenceCount, err, count)
		}
	}
	expect(t, exitDone, "", "next", "automatic", at)
	for _, name := range []string{"a", "b", "c"} {
		expect(t, exitDone, "", "sequence", "start", name, "10", at)
	}
	wantFrozen(0)
	backup := filepath.Join(t.TempDir(), "backup")
	expect(t, exitDone, "", "snapshot", "save", backup, at)
	for range 2 { // the second finds them frozen
		expect(t, exitDone, "", "snapshot", "restore", backup, "--yes", at)
		wantFrozen(3)
	}
	expect(t, exitDone, "", "sequence", "start", "a", "20", at)
	expect(t, exitDone, "", "sequence", "delete", "b", at)
	wantFrozen(1)
	n.restart(0)
	wantFrozen(1)
}
