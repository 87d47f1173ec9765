//go:build linux

package apply

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

// The exit codes of highwater apply.
const (
	done       = 0
	undone     = 1
	inProgress = 75
)

var three = []string{"n1", "n2", "n3"}

// cluster is an operator's directory "cluster", and its machines. Each machine has the name of its node.
type cluster struct {
	*machinetest.Network
	t   *testing.T
	deb string // the package of this checkout

	flags []string // for every run of apply
	env   []string // for every command on the operator's machine
}

// newCluster returns no directory and no machines yet.
func newCluster(t *testing.T) *cluster {
	t.Parallel()
	return &cluster{Network: machinetest.New(t), t: t, deb: machinetest.Package(t)}
}

// startCluster returns three running nodes. An application holds a lease, and the test fails if it loses that.
func startCluster(t *testing.T) *cluster {
	c := newCluster(t)
	c.newMachines(three...)
	key := c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	c.apply(done, "--new-cluster")
	c.hold(key)
	return c
}

// init writes the directory, and returns the application's API key. The nodes' timeout allows for a busy machine.
func (c *cluster) init(nodes string) string {
	c.t.Helper()
	c.sh("highwater init --dir cluster " + nodes)
	c.set("RAFT_TIMEOUT=2s")
	return c.newKey("cluster", "holder")
}

// newMachines boots machines that have only the package, and destroys any that had their names.
func (c *cluster) newMachines(names ...string) {
	c.t.Helper()
	var plain []string
	for _, name := range names {
		name, _, _ = strings.Cut(name, "=")
		plain = append(plain, name)
	}
	c.Destroy(plain...)
	c.Boot(names...)
	c.Install(c.deb, plain...)
}

func (c *cluster) command(args ...string) *exec.Cmd {
	cmd := c.Command(args...)
	cmd.Env = append(cmd.Env, c.env...)
	return cmd
}

// script returns a Bash command that has the operator's settings, once there are any.
func (c *cluster) script(text string) *exec.Cmd {
	return c.command("bash", "-eo", "pipefail", "-c", "[ ! -e cluster/operator.env ] || . cluster/operator.env\n"+text)
}

// sh returns the output of a script that must succeed.
func (c *cluster) sh(text string) string {
	c.t.Helper()
	return strings.TrimSpace(testkit.Run(c.t, c.script(text)))
}

// begin starts highwater apply in a process group of its own. It confirms, and uses "cluster" unless args has a --dir.
func (c *cluster) begin(args ...string) *testkit.Process {
	c.t.Helper()
	if !slices.Contains(args, "--dir") {
		args = append([]string{"--dir", "cluster"}, args...)
	}
	cmd := c.command(slices.Concat([]string{"highwater", "apply", "--yes"}, c.flags, args)...)
	platform.SetProcessGroup(cmd)
	return testkit.Start(c.t, cmd)
}

// exitCode is [testkit.Process.Wait] for a run that may restart several nodes on a busy machine.
func (c *cluster) exitCode(run *testkit.Process) int {
	c.t.Helper()
	testkit.Within(c.t, 3*testkit.Patience, "apply to exit", func() error {
		if !exited(run) {
			return fmt.Errorf("it has printed:\n%s", run.Output)
		}
		return nil
	})
	return run.Wait(c.t)
}

func exited(p *testkit.Process) bool {
	select {
	case <-p.Done:
		return true
	default:
		return false
	}
}

// apply ends the test unless the command exits with the wanted code. It returns what the command has printed.
func (c *cluster) apply(want int, args ...string) string {
	c.t.Helper()
	run := c.begin(args...)
	if got := c.exitCode(run); got != want {
		c.t.Fatalf("apply %q exited with %d, want %d:\n%s", args, got, want, run.Output)
	}
	if secret := regexp.MustCompile(`hwk_[\w-]{16}|PRIVATE KEY`).FindString(run.Output.String()); secret != "" {
		c.t.Errorf("apply %q printed %q, want no secret", args, secret)
	}
	c.t.Logf("apply %q:\n%s", args, run.Output)
	return run.Output.String()
}

// changesNothing is apply for a run that must leave every machine's files and service as they were.
func (c *cluster) changesNothing(want int, args ...string) {
	c.t.Helper()
	before := c.machineStates()
	c.apply(want, args...)
	if after := c.machineStates(); after != before {
		c.t.Fatalf("apply %q changed the machines from\n%s\nto\n%s\nwant no change", args, before, after)
	}
}

// set changes a setting of the given nodes in "cluster", or of all. "NAME=" deletes it.
func (c *cluster) set(setting string, nodes ...string) {
	c.t.Helper()
	c.setIn("cluster", setting, nodes...)
}

func (c *cluster) setIn(dir, setting string, nodes ...string) {
	c.t.Helper()
	files, err := filepath.Glob(filepath.Join(c.Dir, dir, "n?", "highwater.env"))
	testkit.Must(c.t, err)
	name, value, _ := strings.Cut(setting, "=")
	for _, file := range files {
		if nodes != nil && !slices.Contains(nodes, filepath.Base(filepath.Dir(file))) {
			continue
		}
		text, err := os.ReadFile(file)
		testkit.Must(c.t, err)
		text = regexp.MustCompile(`(?m)^HIGHWATER_`+name+`=.*\n`).ReplaceAll(text, nil)
		if value != "" {
			text = fmt.Appendf(text, "HIGHWATER_%s\n", setting)
		}
		testkit.Must(c.t, os.WriteFile(file, text, 0o600))
	}
}

func (c *cluster) newKey(dir, name string) string {
	c.t.Helper()
	return c.sh("highwater key new --name " + name + " --right 'lease:*' --add-to " + dir + "/keys | grep -o 'hwk_[A-Za-z0-9_-]*'")
}

func (c *cluster) revoke(names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.sh(`sed -i '/"name":"` + name + `"/d' cluster/keys`)
	}
}

// hold starts an application that takes a lease. The end of the test checks that it still has the same lease, unless
// release has done that and stopped it.
func (c *cluster) hold(key string) (release func()) {
	c.t.Helper()
	holder := testkit.Start(c.t, c.script("HIGHWATER_API_KEY="+key+" exec highwater lock held --ttl 1m -- sh -c 'echo holding; exec sleep 3600'"))
	holder.AwaitOutput(c.t, "holding", 1)
	token := func() string { return c.sh(`highwater get held --json | grep -oE '"token":[0-9]+'`) }
	first := token()
	stop := func() {
		_ = holder.Cmd.Process.Signal(syscall.SIGTERM) // it may have exited
		holder.Wait(c.t)
	}
	c.t.Cleanup(stop)
	released := false
	release = func() {
		if released || c.t.Failed() {
			return
		}
		released = true
		if got := token(); got != first || exited(holder) {
			c.t.Errorf("the lease has %s, and its holder has exited: %t; want a running holder and %s", got, exited(holder), first)
		}
		stop()
	}
	c.t.Cleanup(release)
	return release
}
