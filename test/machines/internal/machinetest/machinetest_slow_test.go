//go:build slow && linux

package machinetest_test

import (
	"io"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

func TestNoRouteLeadsOutOfTheNetwork(t *testing.T) {
	t.Parallel()
	network := machinetest.New(t)
	network.Boot("n1")
	const routes = `{ ip -4 route; ip -6 route; } | cut -d ' ' -f 1 | sort -u | xargs`
	const want = "10.0.0.0/24 fd00::/64 fe80::/64"
	for machine, got := range map[string]string{"the operator": network.Run(routes), "n1": network.RunOn("n1", routes)} {
		if got != want {
			t.Errorf("%s has routes to %q, want only %q", machine, got, want)
		}
	}
}

// A connection that begins after the last ARP request of an earlier attempt fails with that attempt.
func TestPluggedMachineIsReachableAtOnce(t *testing.T) {
	t.Parallel()
	network := machinetest.New(t)
	network.Boot("n1", "n2") // n2 keeps the bridge up
	network.Unplug("n1")
	network.Run(`ip neighbour flush dev lan
		for _ in {1..1800}; do
			echo > /dev/udp/10.0.0.1/9
			# The kernel counts three requests from 4 to 6.
			if [[ $(ip -s neighbour show 10.0.0.1) = *'probes 6 INCOMPLETE'* ]]; then
				machine plug n1
				exec ssh n1 true
			fi
			sleep 0.1
		done
		echo 'the last ARP request was never pending'; exit 1`)
}

func TestPackagedNodeRunsUnderItsUnitAndSurvivesAPowerCut(t *testing.T) {
	t.Parallel()
	network := machinetest.New(t)
	network.Boot("n1")
	network.Install(machinetest.Package(t), "n1")
	if got := network.Run(`ssh fd00::1 systemctl show highwater -P ActiveState -P UnitFileState | xargs`); got != "inactive disabled" {
		t.Errorf("after the installation, the unit is %q, want it inactive and disabled", got)
	}
	// These are the steps of docs/operate/install.md for a single node.
	network.Run(`ssh n1 'sed -i s/^#HIGHWATER/HIGHWATER/ /etc/highwater/highwater.env && systemctl enable --now highwater'`)
	const endpoint = " --endpoints http://127.0.0.1:8400"
	network.RunOn("n1", "highwater health --wait 2m"+endpoint)
	token := network.RunOn("n1", "highwater acquire report --ttl 1h"+endpoint)

	network.Halt("n1")
	network.Boot("n1=9")
	network.RunOn("n1", "highwater health --wait 2m"+endpoint+"; highwater renew report --token "+token+endpoint)
	if got, want := network.RunOn("n1", "stat -c '%U %a' /var/lib/highwater"), "highwater 700"; got != want {
		t.Errorf("the data directory has the owner and mode %q, want %q", got, want)
	}

	conn, err := network.Dial(t.Context(), "tcp", "10.0.0.9:22")
	testkit.Must(t, err)
	defer conn.Close()
	greeting := make([]byte, 8)
	if _, err := io.ReadFull(conn, greeting); err != nil || !strings.HasPrefix(string(greeting), "SSH-") {
		t.Errorf("port 22 of the new address sent %q and %v, want SSH's greeting", greeting, err)
	}

	network.Destroy("n1")
	network.Boot("n1")
	network.RunOn("n1", "[ ! -e /var/lib/highwater ] && [ ! -e /usr/bin/highwater ]")
}
