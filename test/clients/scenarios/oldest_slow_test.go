//go:build slow

package scenarios

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// oldestClients is the commit of v0.16.0, whose clients serve the applications on older runtimes.
const oldestClients = "0c550f8"

// oldestDrivers have a script that builds a driver in that release's source, and one that runs it there.
var oldestDrivers = map[string]struct{ build, start string }{
	"go": {
		"mkdir driver && cp " + testkit.Path("test/clients/scenarios/testdata/oldest_driver.go") + " driver && go build -o driver/ ./driver",
		"exec driver/driver",
	},
	"java": {
		"cd clients/java && " + mavenDriver,
		`cd clients/java/highwater-testing/target &&
			exec java -cp "test-classes:classes:$(cat classpath)" io.github.highwater.testing.Driver real`,
	},
	"python":     {"true", "PYTHONPATH=clients/python/src exec " + python + " clients/python/tests/driver.py blocking"},
	"typescript": {"cd clients/typescript && scripts/tsc", "exec node clients/typescript/test/driver.js real"},
}

func TestOldestClientsWorkAcrossARestore(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, "git", "mvn", "node", python)
	source := t.TempDir()
	run(t, nil, "sh", "-c", `git -C "$0" archive "$1" | tar -xC "$2"`, testkit.Path("."), oldestClients, source)
	for language, scripts := range oldestDrivers {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			run(t, nil, "sh", "-c", `cd "$0" && `+scripts.build, source)
			c := startCluster(t, 1)
			workAcrossARestore(driver{t, c, startDriver(t, c, "sh", "-c", `cd "$0" && `+scripts.start, source)})
		})
	}
}

func workAcrossARestore(d driver) {
	next := func() (value int64) {
		fmt.Sscan(d.expect(instruction{Op: "next", Name: "ids", Count: 1}, "values"), &value)
		return value
	}
	reserved, before := d.reserve(instruction{}), next()
	d.start(instruction{ID: "running", Name: "running", TTLMS: ttl.Milliseconds()})
	running := d.grantedAbove("running", reserved)
	d.cluster.outlast(ttl)
	d.expect(instruction{Op: "get", Name: "running"}, fmt.Sprint("held ", running))

	var backup bytes.Buffer
	must(d.t, d.cluster.admin.Backup(d.t.Context(), &backup, false))
	_, err := d.cluster.admin.Restore(d.t.Context(), &backup, lease.RestoreRequest{})
	must(d.t, err)

	d.await("lost", "running", "lost")
	d.get(fmt.Sprint("held ", reserved, " request"))
	d.expect(instruction{Op: "reserve", Name: d.name(), Holder: "second click"}, "error lease-held")
	d.start(instruction{ID: "job", Token: reserved})
	d.grantedAbove("job", running)
	d.await("leave", "job", "done")
	d.get("free")
	if after := next(); after <= before {
		d.t.Errorf("the sequence issued %d after %d, want a higher value", after, before)
	}
}
