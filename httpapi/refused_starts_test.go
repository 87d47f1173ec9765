package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestRefusedStartsAreLoggedOnceAndWithinABound(t *testing.T) {
	var log strings.Builder
	var refused refusedStarts
	logger := hclog.New(&hclog.LoggerOptions{Output: &log})
	for i := range 2 * (maxRefusedStarts + 10) {
		refused.add(logger, fmt.Sprint("orders/", i/2))
	}
	for text, want := range map[string]int{"sequence=orders/0 ": 1, "sequence=": maxRefusedStarts, "are not logged": 1} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("the log has %q %d times, want %d", text, got, want)
		}
	}
}
