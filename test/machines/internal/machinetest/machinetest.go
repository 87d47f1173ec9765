// Package machinetest boots Debian machines that run a real systemd and sshd, in namespaces, on a network with no route
// out. It needs root, and the Debian root that scripts/install-test-tools caches.
//
// The machine n1 has the addresses 10.0.0.1 and fd00::1. The operator's machine, at 10.0.0.254 and fd00::254, has the
// programs and files of the real system, and its own copy of /etc. There, ssh and scp log in as root, to an address or to
// a machine's name. A machine takes the operator's /etc/hosts when it first boots, and there is no DNS.
package machinetest

import (
	"bufio"
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// debianRoot has the packages in packages.txt.
const debianRoot = "/var/cache/highwater/machine/root"

var (
	//go:embed network.sh
	networkScript string
	//go:embed machine.sh
	machineScript string
)

// Network is the operator's machine, and the machines that it has booted. They all end with the test.
type Network struct {
	// Dir is the operator's working directory, which is empty at first.
	Dir string

	t     testing.TB
	state string // the scripts' $MACHINES
	env   []string
	pid   int // the PID of a process in the operator's namespaces
}

// New returns a network without machines. The operator's PATH has [testbin.Current], and the command "machine", which
// gives a shell script the methods of Network; see machine.sh.
func New(t testing.TB) *Network {
	t.Helper()
	testkit.Requires(t, debianRoot+"/lib/systemd/systemd", "unshare", "nsenter", "ip", "ssh", "dpkg-deb")
	if os.Geteuid() != 0 {
		t.Skip("requires root, to boot machines")
	}
	// t.TempDir would put the test's name in the path, and a mount's options cannot have every character of such a
	// name.
	state, err := os.MkdirTemp("", "machines-")
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, os.RemoveAll(state)) })
	n := &Network{Dir: filepath.Join(state, "home", "work"), t: t, state: state}
	n.env = []string{
		"MACHINES=" + state,
		"HOME=" + filepath.Join(state, "home"),
		"PATH=" + strings.Join([]string{filepath.Join(state, "bin"), filepath.Dir(testbin.Current(t)), os.Getenv("PATH")}, ":"),
	}
	testkit.Must(t, os.MkdirAll(n.Dir, 0o755))
	// Another process writes the script, because a concurrent fork would keep our descriptor open and the file busy.
	install := exec.Command("install", "-D", "/dev/stdin", filepath.Join(state, "bin", "machine"))
	install.Stdin = strings.NewReader(machineScript)
	testkit.Run(t, install)
	n.start()
	return n
}

func (n *Network) start() {
	n.t.Helper()
	cmd := exec.Command("unshare", "--net", "--mount", "bash", "-c", networkScript, "network.sh", debianRoot)
	var stderr testkit.Output
	cmd.Env, cmd.Stderr = n.env, &stderr
	platform.SetProcessGroup(cmd) // the script must survive an interrupted test, to halt the machines
	input, err := cmd.StdinPipe()
	testkit.Must(n.t, err)
	output, err := cmd.StdoutPipe()
	testkit.Must(n.t, err)
	testkit.Must(n.t, cmd.Start())
	n.t.Cleanup(func() {
		if n.t.Failed() && n.pid != 0 {
			n.logJournals()
		}
		input.Close()
		if err := cmd.Wait(); err != nil {
			n.t.Errorf("network.sh: %v\n%s", err, &stderr)
		}
	})
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		n.t.Fatal("network.sh exited before it was ready")
	}
	n.pid = cmd.Process.Pid
}

func (n *Network) logJournals() {
	out, _ := n.Command("bash", "-c", `for name in $(ls "$MACHINES/by-name"); do
		echo "== $name"; machine run "$name" journalctl --no-pager -o cat -n 20 -u 'highwater*'
	done`).CombinedOutput() // a halted machine prints an error instead of its journal
	n.t.Logf("the machines' journals:\n%s", out)
}

// Command returns a command that runs in Dir on the operator's machine. It inherits only PATH from the test's environment.
func (n *Network) Command(args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(n.pid), "--net", "--mount", "env", "--chdir", n.Dir)
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = append(cmd.Env, n.env...)
	return cmd
}

// Run runs a Bash script on the operator's machine, and returns its output without the final newline. It ends the test
// if a command fails.
func (n *Network) Run(script string) string {
	n.t.Helper()
	return n.output(n.Command("bash", "-eo", "pipefail", "-c", script))
}

// CommandOn returns a command that runs as root on a machine, even one that is unplugged.
func (n *Network) CommandOn(name string, args ...string) *exec.Cmd {
	return n.Command(append([]string{"machine", "run", name}, args...)...)
}

// RunOn is [Network.Run] on a machine.
func (n *Network) RunOn(name, script string) string {
	n.t.Helper()
	return n.output(n.CommandOn(name, "bash", "-eo", "pipefail", "-c", script))
}

// Path returns the name under which the test can open a file on a machine's disk, even while the machine is halted.
func (n *Network) Path(name, path string) string {
	return filepath.Join("/proc", strconv.Itoa(n.pid), "root", n.state, "by-name", name, "root", path)
}

// Boot starts new machines without Highwater, or halted machines with their disks, and waits for their sshd. The digits
// in a name are the last part of the machine's addresses. "n3=9" or "proxy=4" gives a machine another number, which it
// then keeps.
func (n *Network) Boot(names ...string) { n.t.Helper(); n.machine("boot", names) }

// Install installs a package on machines, and keeps their configuration files. See [Package].
func (n *Network) Install(deb string, names ...string) {
	n.t.Helper()
	n.machine("install", append([]string{deb}, names...))
}

// Halt cuts the machines' power. Their disks keep everything that was written, synced or not.
func (n *Network) Halt(names ...string) { n.t.Helper(); n.machine("halt", names) }

// Destroy halts machines, and discards their disks.
func (n *Network) Destroy(names ...string) { n.t.Helper(); n.machine("destroy", names) }

// Unplug takes the machines' network links down.
func (n *Network) Unplug(names ...string) { n.t.Helper(); n.machine("unplug", names) }

// Plug undoes [Network.Unplug].
func (n *Network) Plug(names ...string) { n.t.Helper(); n.machine("plug", names) }

func (n *Network) machine(verb string, args []string) {
	n.t.Helper()
	n.output(n.Command(append([]string{"machine", verb}, args...)...))
}

func (n *Network) output(cmd *exec.Cmd) string {
	n.t.Helper()
	return strings.TrimSuffix(testkit.Run(n.t, cmd), "\n")
}
