package main

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestQuietLockReportsOnlyAHolderOfAnEarlierPeriod(t *testing.T) {
	testkit.SkipIfShort(t, "waits for a minimum hold to end")
	t.Parallel()
	endpoint := startSingle(t)
	const overdue = `"hung" has held NAME(/0)? since \d{4}-.*Z.*\nhint: .*--max-hold`
	for name, test := range map[string]struct{ holder, skipper, want string }{
		"no period":                {"", "", "^$"},
		"within the minimum hold":  {"--min-hold 1h", "--min-hold 1h", "^$"},
		"a longer minimum hold":    {"--min-hold 1h", "--min-hold 1ms", "^$"},
		"a slot within its period": {"--limit 1 --min-hold 1h", "--limit 1 --min-hold 1h", "^$"},
		"after the minimum hold":   {"--min-hold 1s", "--min-hold 1s", overdue},
		"a slot after its period":  {"--limit 1 --min-hold 1s", "--limit 1 --min-hold 1s", overdue},
		"an earlier named run":     {"--once monday --wait 1m", "--once tuesday --wait 100ms", overdue},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLockCase(t, endpoint)
			c.sh("exec highwater lock $NAME --holder hung " + test.holder + " ./worker")
			c.await("pid")
			testkit.Until(t, "a skip has printed what is due", func() bool {
				c.exits(c.sh("highwater lock $NAME --quiet "+test.skipper+" true >mail 2>&1"), exitHeld)
				return test.want != overdue || c.read("mail") != ""
			})
			c.matches("mail", test.want)
		})
	}
}
