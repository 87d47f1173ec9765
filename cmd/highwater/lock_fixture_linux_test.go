package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// lockPrograms are in the working directory of every lockCase. Their loops end when the test removes it.
var lockPrograms = map[string]string{
	// worker appends to log until the file "finish" exists. It records SIGTERM and continues.
	"worker": `#!/bin/sh
trap 'echo >>terminated' TERM
echo >>log; echo $$ >pid
until [ -e finish ]; do echo >>log || exit; sleep 0.1; done
echo >finished`,
	"await":      "#!/bin/sh\nwhile [ -e await ] && [ ! -s $1 ]; do sleep 0.05; done",
	"ask":        "#!/bin/sh\necho $$ >pid; read line </dev/tty; echo \"read $line\" >>result",
	"idle":       "#!/bin/sh\necho $$ >pid; exec sleep 120",
	"no-shebang": `echo "$0 got $1"`,
}

// lockCase is a directory, a resource ($NAME) and a cluster for shell commands that run highwater lock.
type lockCase struct {
	*testing.T
	client    *client.Client
	endpoint  string
	dir, name string
	env       []string
}

func newLockCase(t *testing.T, endpoints ...string) *lockCase {
	c := &lockCase{T: t, endpoint: endpoints[0], dir: t.TempDir(), name: rand.Text()}
	c.env = []string{
		"PATH=" + filepath.Dir(command(t)) + ":" + os.Getenv("PATH"), "NAME=" + c.name,
		"HIGHWATER_ENDPOINTS=" + strings.Join(endpoints, ","), "GORACE=atexit_sleep_ms=0 halt_on_error=1",
		"GOCOVERDIR=" + os.Getenv("GOCOVERDIR"),
	}
	var err error
	c.client, err = client.New(client.Config{Endpoints: endpoints})
	c.must(err)
	// A concurrent fork would hold the file open for writing, and executing it would then fail.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for name, text := range lockPrograms {
		c.write(name, text)
	}
	return c
}

func (c *lockCase) must(err error) {
	c.Helper()
	must(c, err)
}

// sh starts a script in a new session, without a terminal unless an option adds one.
func (c *lockCase) sh(script string, options ...func(*exec.Cmd)) *testkit.Process {
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = c.dir, c.env, &syscall.SysProcAttr{Setsid: true}
	cmd.WaitDelay = time.Minute // a job that survives a failed test keeps the output open
	for _, option := range options {
		option(cmd)
	}
	return testkit.Start(c, testkit.Pausable(cmd))
}

func (c *lockCase) exits(p *testkit.Process, want int) {
	c.Helper()
	if got := p.Wait(c.T); got != want {
		c.Fatalf("exit code %d, want %d", got, want)
	}
}

func (c *lockCase) write(name, text string) {
	c.must(os.WriteFile(filepath.Join(c.dir, name), []byte(text+"\n"), 0o755))
}

// read returns "" for a missing file.
func (c *lockCase) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(c.dir, name))
	return string(text)
}

// matches checks a file against a regular expression, in which NAME stands for the resource.
func (c *lockCase) matches(name, pattern string) {
	c.Helper()
	if text := c.read(name); !regexp.MustCompile(strings.ReplaceAll(pattern, "NAME", c.name)).MatchString(text) {
		c.Errorf("%s does not match %s:\n%s", name, pattern, text)
	}
}

func (c *lockCase) await(name string) string {
	c.Helper()
	testkit.Until(c, name+" is written", func() bool { return strings.HasSuffix(c.read(name), "\n") })
	return strings.TrimSpace(c.read(name))
}

// pid waits for a process to write its ID to a file.
func (c *lockCase) pid(name string) int {
	c.Helper()
	pid, err := strconv.Atoi(c.await(name))
	c.must(err)
	return pid
}

// processState is the letter that ps shows, and Z for a process that is gone.
func processState(pid int) byte {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if _, rest, ok := strings.Cut(string(stat), ") "); ok {
		return rest[0]
	}
	return 'Z'
}

func (c *lockCase) awaitExit(pidFile string) {
	c.Helper()
	pid := c.pid(pidFile)
	testkit.Until(c, "the process in "+pidFile+" exits", func() bool { return processState(pid) == 'Z' })
}

func (c *lockCase) held() bool {
	_, err := c.client.Get(c.Context(), c.name)
	if !errors.Is(err, lease.ErrNotHeld) {
		c.must(err)
	}
	return err == nil
}

func (c *lockCase) acquire(wait time.Duration) client.Grant {
	c.Helper()
	request := lease.AcquireRequest{Resource: c.name, Holder: "next", TTL: time.Hour, Wait: wait}
	grant, err := c.client.Acquire(c.Context(), request)
	c.must(err)
	return grant
}

func (c *lockCase) revoke() {
	_, err := c.client.Revoke(c.Context(), lease.RevokeRequest{Resource: c.name})
	c.must(err)
}

func (c *lockCase) awaitWaiter() { clustertest.AwaitWaiters(c, c.client, c.name, 1) }

// awaitRenewal proves that lock still maintains the lease.
func (c *lockCase) awaitRenewal() {
	c.Helper()
	last := lease.MaxTTL
	testkit.Until(c, "the lease is renewed", func() bool {
		current, err := c.client.Get(c.Context(), c.name)
		c.must(err)
		previous := last
		last = current.Remaining
		return last > previous
	})
}

// takeOver becomes the next holder and checks that the worker never writes again.
func (c *lockCase) takeOver() {
	c.Helper()
	c.acquire(time.Minute)
	before := c.read("log")
	c.awaitExit("pid")
	if late := len(c.read("log")) - len(before); late > 0 {
		c.Errorf("the worker wrote %d lines during the next holder's lease", late)
	}
}

// runLockCases runs up to six cases at once, whatever -parallel says: they mostly wait for leases to expire.
func runLockCases(t *testing.T, endpoint string, cases map[string]func(*lockCase)) {
	t.Parallel()
	var running sync.WaitGroup
	slots := make(chan struct{}, 6)
	for name, test := range cases {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) { test(newLockCase(t, endpoint)) })
		})
	}
	running.Wait()
}
