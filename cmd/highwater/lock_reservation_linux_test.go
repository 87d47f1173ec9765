package main

import (
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func testLockReservations(t *testing.T, endpoint string) {
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"runs under a new token, which a nested lock leaves alone": func(c *lockCase) {
			c.write("job", `echo $FENCING_TOKEN >token
				HIGHWATER_REPLACING=$FENCING_TOKEN highwater lock $NAME true; echo $? >nested
				highwater lock $NAME --replacing $(cat reserved) true; echo $? >second`)
			c.exits(c.sh("highwater acquire $NAME --ttl 1h >reserved && highwater lock $NAME --replacing $(cat reserved) ./job"), 0)
			if reserved, token := c.pid("reserved"), c.pid("token"); token <= reserved || c.held() {
				c.Errorf("token %d followed %d, and is still held: %t", token, reserved, c.held())
			}
			c.matches("nested", "^"+strconv.Itoa(exitUsage))
			c.matches("second", "^"+strconv.Itoa(exitHeld))
		},
		"names a minimum hold of the reservation": func(c *lockCase) {
			c.exits(c.sh("highwater lock $NAME --quiet --replacing $(highwater acquire $NAME --min-hold 5m) true 2>errors"), exitUsage)
			c.matches("errors", `--replacing: the reservation has a minimum hold`)
		},
		"follows the manual": func(c *lockCase) {
			c.write("export", `[ $FENCING_TOKEN -gt $TOKEN ]`)
			example := testkit.BlockWith(c.T, "docs/develop/lock.md", "sh", "--replacing")
			c.exits(c.sh("set -ae\n"+strings.ReplaceAll(example, "exports/42", c.name)), 0)
		},
		"names a process that the command has left behind": func(c *lockCase) {
			c.exits(c.sh("highwater lock $NAME --ttl 1h --max-hold 3s -c 'nohup sleep 600 >/dev/null 2>&1 &' 2>errors"), exitLost)
			c.matches("errors", `--max-hold of 3s, so the process "sleep" \(PID \d+\) was terminated\nhint: the command had exited with 0, .*setsid`)
		},
		"ends a hung job at its limit": func(c *lockCase) {
			c.exits(c.sh("highwater lock $NAME --ttl 1h --max-hold 1s ./idle 2>errors"), exitLost)
			c.matches("errors", `--max-hold of 1s, so the command was terminated`)
			if c.held() {
				c.Error("the lease was not released")
			}
		},
	})
}
