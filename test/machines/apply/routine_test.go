//go:build linux

package apply

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

// This test runs each remote script, and is short enough for CI.
func TestFirstStartThenASettingAndAPackage(t *testing.T) {
	c := newCluster(t)
	c.Boot(three...)
	key := c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	c.apply(done, "--new-cluster", "--package", c.deb)
	c.want("the machines that would form no second cluster", c.having("highwater.env", "FORMED=true"), three...)
	c.hold(key)
	c.neverTwoDown()

	c.set("REMOVE_DEAD_AFTER=30m", "n2")
	output := c.apply(done, "--package", c.deb)
	c.want("the nodes that run with the setting", c.runningWith("REMOVE_DEAD_AFTER=30m"), "n2")
	if !strings.Contains(output, "HIGHWATER_REMOVE_DEAD_AFTER: (unset) -> 30m") || strings.Contains(output, "uploading") {
		t.Errorf("apply printed\n%s\nwant the setting's value, and no upload of the installed package", output)
	}

	c.sh("cp " + testbin.Current(t) + " rebuilt; printf rebuilt >> rebuilt")
	c.apply(done, "--package", machinetest.PackageOf(t, c.Dir+"/rebuilt"))
	c.want("the nodes that run the new binary", c.where(`[ "$(tail -c 7 /proc/$(systemctl show highwater -P MainPID)/exe)" = rebuilt ]`), three...)
	c.wantVoters(three...)
}
