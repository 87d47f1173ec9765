//go:build slow && linux

package manual

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

// proxyMachine has the package, and a proxy without a cluster or a service.
type proxyMachine struct {
	*testing.T
	network *machinetest.Network
	deb     string
}

func TestProxyUnitAndPackage(t *testing.T) {
	t.Parallel()
	m := proxyMachine{t, machinetest.New(t), machinetest.Package(t)}
	m.network.Boot("n1")
	m.network.Install(m.deb, "n1")
	m.run(`install -d /etc/highwater-proxy && cd /etc/highwater-proxy
		echo "PROXY_ARGS=http://127.0.0.1:9000
HIGHWATER_RULE='* /a => a'
HIGHWATER_NO_AUTHORITY=true
HIGHWATER_LISTEN=:443" > proxy.env`)

	m.listensOnALowPort()
	m.takesOnlyItsOwnTLSKey()
	m.staysDownAfterAnInvalidAddress()
	m.warnsOfAHiddenUnit()
	m.isPurgedWithoutAUnitsFile()
}

func (m proxyMachine) run(script string) string {
	m.Helper()
	return m.network.RunOn("n1", script)
}

// await repeats a command for up to a minute.
func (m proxyMachine) await(command string) {
	m.Helper()
	m.run("until " + command + "; do [ $SECONDS -lt 60 ]; sleep 0.1; done")
}

func (m proxyMachine) listensOnALowPort() {
	m.run("systemctl enable --now highwater-proxy")
	m.await("highwater fence status http://127.0.0.1:443")
}

func (m proxyMachine) takesOnlyItsOwnTLSKey() {
	for _, c := range []struct{ create, want string }{
		{"cp other.key proxy.key", "root highwater-proxy"},
		{"ln -s other.key proxy.key", "root root"},
		{"ln other.key proxy.key", "root root"},
		{"install -m 640 other.key proxy.key", "root root"},
		{"install -m 600 -o nobody other.key proxy.key", "root nobody"},
	} {
		got := m.run(`cd /etc/highwater-proxy; rm -f *.key; install -m 600 /dev/null other.key; ` + c.create + `
			systemctl reset-failed highwater-proxy; systemctl restart highwater-proxy
			stat -c %U other.key proxy.key | xargs`)
		if got != c.want {
			m.Errorf("after %q and a restart, other.key and proxy.key belong to %q, want %q", c.create, got, c.want)
		}
	}
}

func (m proxyMachine) staysDownAfterAnInvalidAddress() {
	m.run(`sed -i s/:443/8080/ /etc/highwater-proxy/proxy.env
		systemctl reset-failed highwater-proxy; systemctl restart highwater-proxy`)
	m.await("! systemctl is-active --quiet highwater-proxy")
	got := m.run("systemctl show highwater-proxy -P SubState; systemctl show highwater-proxy -P ExecMainStatus")
	if want := "failed\n2"; got != want {
		m.Errorf("with HIGHWATER_LISTEN=8080, the unit's state and exit code are %q, want %q", got, want)
	}
}

func (m proxyMachine) warnsOfAHiddenUnit() {
	const own, packaged = "/etc/systemd/system/highwater-proxy.service", "/usr/lib/systemd/system/highwater-proxy.service"
	for create, want := range map[string]bool{"true": false, "cp " + packaged: true, "ln -s " + packaged: false, "ln -s /dev/null": false} {
		m.run(create + " " + own)
		output := m.network.Run("machine install " + m.deb + " n1 2>&1")
		if got := strings.Contains(output, "warning: "+own); got != want {
			m.Errorf("after %q, dpkg warned of a hidden unit: %t, want %t:\n%s", create+" "+own, got, want, output)
		}
		m.run("rm -f " + own)
	}
}

func (m proxyMachine) isPurgedWithoutAUnitsFile() {
	m.run(`sed -i s/=8080/=:8080/ /etc/highwater-proxy/proxy.env
		rm /usr/lib/systemd/system/highwater.service
		systemctl daemon-reload; systemctl reset-failed; systemctl start highwater-proxy`)
	m.await("highwater fence status http://127.0.0.1:8080")
	m.run("dpkg --purge highwater")
	if got := m.run("pgrep -u highwater-proxy || true"); got != "" {
		m.Errorf("after the purge, the proxy's user has the processes %q, want none", got)
	}
}
