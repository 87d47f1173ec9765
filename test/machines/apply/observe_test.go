//go:build linux

package apply

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
)

// view returns the cluster as its leader sees it.
func (c *cluster) view() (view wire.Cluster) {
	c.t.Helper()
	testkit.Eventually(c.t, "a leader", func() error {
		var status struct {
			Views []struct {
				Cluster wire.Cluster `json:"cluster"`
			} `json:"views"`
		}
		out, _ := c.script("highwater status --json").Output() // it fails while a node is down
		if err := json.Unmarshal(out, &status); err != nil {
			return err
		}
		for _, v := range status.Views {
			if view = v.Cluster; view.Leader != "" && view.Leader == view.Node {
				return nil
			}
		}
		return fmt.Errorf("highwater status printed %s", out)
	})
	return view
}

// members returns the IDs of those that satisfy a condition.
func (c *cluster) members(satisfies func(wire.Node) bool) (ids []string) {
	c.t.Helper()
	for _, n := range c.view().Nodes {
		if satisfies(n) {
			ids = append(ids, n.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

func anyNode(wire.Node) bool { return true }

// want compares lists of nodes.
func (c *cluster) want(what string, got []string, want ...string) {
	c.t.Helper()
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// wantVoters checks that these are all the members, and that each is a healthy voter.
func (c *cluster) wantVoters(ids ...string) {
	c.t.Helper()
	c.want("the members", c.members(anyNode), ids...)
	c.want("the healthy voters", c.members(func(n wire.Node) bool { return n.Healthy && n.Role != wire.RoleNonvoter }), ids...)
}

// where returns the running machines on which a script succeeds.
func (c *cluster) where(script string) []string {
	c.t.Helper()
	return strings.Fields(testkit.Run(c.t, c.Command("bash", "-c", `for name in $(ls "$MACHINES/by-name"); do
		if machine run "$name" bash -c "$0" > /dev/null 2>&1; then echo "$name"; fi
	done`, script)))
}

func (c *cluster) active() []string { return c.where("systemctl is-active highwater") }

// runningWith returns the machines whose process has a setting.
func (c *cluster) runningWith(setting string) []string {
	return c.where("grep -zx HIGHWATER_" + setting + " /proc/$(systemctl show highwater -P MainPID)/environ")
}

// accepting returns the machines whose node accepts an API key. Any other response than 401 counts.
func (c *cluster) accepting(key string, nodes ...string) (ids []string) {
	c.t.Helper()
	for _, id := range nodes {
		if c.sh(fmt.Sprintf(`curl -sS -o /dev/null -w '%%{http_code}' --cacert "$HIGHWATER_TLS_CA" --oauth2-bearer %s \
			"https://$(sed -n 's/^HIGHWATER_HTTP_ADVERTISE=//p' cluster/%s/highwater.env | tr -d "\"'")/v1/cluster"`, key, id)) != "401" {
			ids = append(ids, id)
		}
	}
	return ids
}

// file returns a file of a machine's /etc/highwater, or "" if there is none.
func (c *cluster) file(machine, name string) string {
	c.t.Helper()
	text, err := os.ReadFile(c.Path(machine, "/etc/highwater/"+name))
	if !errors.Is(err, os.ErrNotExist) {
		testkit.Must(c.t, err)
	}
	return string(text)
}

// having returns those of three whose file contains a text.
func (c *cluster) having(name, text string) []string {
	return slices.DeleteFunc(slices.Clone(three), func(id string) bool { return !strings.Contains(c.file(id, name), text) })
}

func (c *cluster) enabled(machine string) bool {
	_, err := os.Lstat(c.Path(machine, "/etc/systemd/system/multi-user.target.wants/highwater.service"))
	return err == nil
}

// machineStates describes the files, the binary and the service of every running machine.
func (c *cluster) machineStates() string {
	return c.Run(`for name in $(ls "$MACHINES/by-name"); do
		echo "== $name"
		machine run "$name" sh -c 'sha256sum /etc/highwater/*; stat -c "%i %s" /usr/bin/highwater
			systemctl show highwater -p ExecMainStartTimestampMonotonic -p ActiveState -p UnitFileState' 2>&1 || true
	done`)
}

// starts says when each node's process began. The machines share the monotonic clock.
type starts map[string]int64

func (c *cluster) starts(nodes ...string) starts {
	c.t.Helper()
	all := starts{}
	for _, id := range nodes {
		micros, err := strconv.ParseInt(c.RunOn(id, "systemctl show highwater -P ExecMainStartTimestampMonotonic"), 10, 64)
		testkit.Must(c.t, err)
		all[id] = micros
	}
	return all
}

// restartedSince returns the nodes that have started again, in the order in which they did.
func (c *cluster) restartedSince(before starts) []string {
	c.t.Helper()
	ids := slices.Collect(maps.Keys(before))
	after := c.starts(ids...)
	slices.SortFunc(ids, func(a, b string) int { return int(after[a] - after[b]) })
	return slices.DeleteFunc(ids, func(id string) bool { return after[id] == before[id] })
}

// wantOneRestartSince checks that a failure has not spread.
func (c *cluster) wantOneRestartSince(before starts) {
	c.t.Helper()
	if got := c.restartedSince(before); len(got) != 1 {
		c.t.Fatalf("%v were restarted, want one node", got)
	}
}

// neverTwoDown fails the test if two of the three nodes ever refuse connections together.
func (c *cluster) neverTwoDown() {
	ctx := c.t.Context()
	down := func() (ids []string) {
		for _, id := range three {
			attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
			conn, err := c.Dial(attempt, "tcp", "10.0.0."+id[1:]+":8400")
			cancel()
			if err == nil {
				conn.Close()
			} else if errors.Is(err, syscall.ECONNREFUSED) {
				ids = append(ids, id)
			}
		}
		return ids
	}
	var watching sync.WaitGroup
	c.t.Cleanup(watching.Wait)
	watching.Go(func() {
		for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
			// One round can see a node before it is back, and then the next one after it has stopped.
			if first := down(); len(first) > 1 && slices.Equal(down(), first) {
				c.t.Errorf("%v were down together, want at most one node", first)
				return
			}
		}
	})
}
