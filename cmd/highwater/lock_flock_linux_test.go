package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit"
)

const ctrlC, ctrlZ = "\x03", "\x1a"

// lockTerminal is a pseudo-terminal with a program on it.
type lockTerminal struct {
	*lockCase
	master  *os.File
	screen  *testkit.Output
	prompts int
}

func (c *lockCase) terminal(program string) *lockTerminal {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	c.must(err)
	master := os.NewFile(uintptr(fd), "pty")
	c.must(unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	c.must(err)
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	c.must(err)
	defer tty.Close()
	// The test itself may run under nohup or in the background, with signals ignored.
	p := c.sh("exec env --default-signal PS1='prompt>' TERM=dumb HISTFILE= "+program, func(cmd *exec.Cmd) {
		cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr.Setctty = tty, tty, tty, true
	})
	go io.Copy(p.Output, master)
	c.Cleanup(func() { master.Close() })
	return &lockTerminal{lockCase: c, master: master, screen: p.Output}
}

// bash enters a line into a new interactive shell.
func (c *lockCase) bash(line string) *lockTerminal {
	t := c.terminal("bash --norc --noediting -b -i")
	t.enter(line)
	return t
}

func (t *lockTerminal) press(keys string) {
	_, err := t.master.WriteString(keys)
	t.must(err)
}

// enter waits for the next prompt and types a line.
func (t *lockTerminal) enter(line string) {
	t.Helper()
	t.prompts++
	testkit.Until(t, "a prompt appears", func() bool { return strings.Count(t.screen.String(), "prompt>") >= t.prompts })
	t.press(line + "\n")
}

// result checks the file "result", followed by the exit code of the last command.
func (t *lockTerminal) result(want string) {
	t.Helper()
	t.enter("echo $? >code")
	code := t.await("code")
	if got := t.read("result") + code; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// sideBySide runs each case with $LOCK set to flock, and to highwater lock.
func sideBySide(t *testing.T, endpoint string, cases map[string]func(*lockCase)) {
	both := map[string]func(*lockCase){}
	for name, test := range cases {
		for _, program := range []string{"flock", "highwater lock"} {
			both[name+"/"+program] = func(c *lockCase) {
				c.env = append(c.env, "LOCK="+program+" "+c.name)
				test(c)
			}
		}
	}
	runLockCases(t, endpoint, both)
}

func testLockExecutesLikeFlock(t *testing.T, endpoint string) {
	cases := map[string]func(*lockCase){}
	for name, test := range map[string]struct{ script, want string }{
		"arguments":         {`$LOCK printf '[%s]' '' 'a, b' -- -h -c --ttl=1`, "[][a, b][--][-h][-c][--ttl=1]"},
		"argv[0]":           {`$LOCK sh -c 'echo $0'`, "sh"},
		"shell command":     {`SHELL=/bin/bash $LOCK -c 'echo $0 | cat'`, "/bin/bash"},
		"no shebang":        {`$LOCK ./no-shebang 'a b'`, "./no-shebang got a b"},
		"relative PATH":     {`PATH=$PATH:. $LOCK no-shebang x | cut -d' ' -f2-`, "got x"},
		"death by signal":   {`$LOCK sh -c 'kill -9 $$'; echo $?`, "137"},
		"descriptors":       {`echo in | $LOCK sh -c 'cat >&3; echo 4 >&4; echo 9 >&9' 3>&1 4>&1 9>&1`, "in\n4\n9"},
		"limits and umask":  {`ulimit -Sn 200; umask 027; $LOCK sh -c 'ulimit -n; umask'`, "200\n0027"},
		"no signal blocked": {`$LOCK grep -c 'SigBlk:.0*$' /proc/self/status`, "1"},
		"SIGPIPE":           {`(env --default-signal $LOCK yes; echo $? >code) | true; cat code`, "141"},
		"nohup": {`nohup $LOCK ./worker & ./await pid
			kill -HUP $! $(cat pid); touch finish; wait $!; echo $?`, "0"},
		"background of a script": {`$LOCK ./worker & ./await pid
			kill -INT $! $(cat pid); kill -QUIT $! $(cat pid); touch finish; wait $!; echo $?`, "0"},
	} {
		cases[name] = func(c *lockCase) {
			p := c.sh(test.script)
			c.exits(p, 0)
			if got := strings.TrimSpace(p.Output.String()); got != test.want {
				c.Errorf("got %q, want %q", got, test.want)
			}
		}
	}
	sideBySide(t, endpoint, cases)
}

func testLockUsesTheTerminalLikeFlock(t *testing.T, endpoint string) {
	// typed enters a line, presses keys once the job runs, and checks the result.
	typed := func(line, keys, want string) func(*lockCase) {
		return func(c *lockCase) {
			t := c.bash(line)
			c.await("pid")
			t.press(keys)
			t.result(want)
		}
	}
	sideBySide(t, endpoint, map[string]func(*lockCase){
		"the job reads":             typed("$LOCK ./ask", "a\n", "read a\n0"),
		"stdin is redirected":       typed("$LOCK ./ask </dev/null", "a\n", "read a\n0"),
		"a script reads afterwards": typed("sh -c '$LOCK true; ./ask'", "a\n", "read a\n0"),
		"a pager reads":             typed("$LOCK -c 'echo; ./await result' | (read; ./ask)", "a\n", "read a\n0"),
		"an interactive shell":      typed("$LOCK bash --norc -ic './ask; exit 5'", "a\n", "read a\n5"),
		"Ctrl-C aborts a script":    typed("bash -c '$LOCK ./idle; echo continued >result'", ctrlC, "130"),
		"in the background": func(c *lockCase) {
			t := c.bash("$LOCK ./worker &")
			c.await("pid")
			t.enter("echo usable >result")
			t.enter("touch finish; wait $!")
			t.result("usable\n0")
		},
		"a background read stops the job": func(c *lockCase) {
			t := c.bash("$LOCK ./ask &")
			testkit.Until(c, "bash reports the stop", func() bool { return strings.Contains(t.screen.String(), "Stopped") })
			t.enter("fg\na")
			t.result("read a\n0")
		},
		"Ctrl-Z and fg": func(c *lockCase) {
			t := c.bash("$LOCK ./ask")
			t.suspend()
			t.enter("fg\na")
			t.result("read a\n0")
		},
		"Ctrl-Z without a shell is ignored": func(c *lockCase) {
			t := c.terminal("$LOCK sh -c 'echo $PPID >parent; exec ./ask'")
			c.await("pid")
			parent := c.pid("parent")
			testkit.Until(c, "startup is complete", func() bool {
				session, _ := unix.Getsid(parent)
				return session == parent
			})
			t.press(ctrlZ + "a\n")
			c.await("result")
		},
		"a hangup ends the job": func(c *lockCase) {
			t := c.bash("$LOCK ./idle")
			c.await("pid")
			t.master.Close()
			c.awaitExit("pid")
		},
	})
}

func (t *lockTerminal) suspend() {
	pid := t.pid("pid")
	t.press(ctrlZ)
	testkit.Until(t, "the job stops", func() bool { return processState(pid) == 'T' })
}

func testLockOnATerminal(t *testing.T, endpoint string) {
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"a suspended job never resumes without its lease": func(c *lockCase) {
			t := c.bash("highwater lock $NAME --ttl 6s ./ask")
			t.suspend()
			c.acquire(time.Minute)
			if state := processState(c.pid("pid")); state == 'T' {
				c.Error("the job can still be resumed")
			}
			t.enter("fg")
			t.result("76")
		},
		"a revocation spares the rest of the process group": func(c *lockCase) {
			t := c.bash("sh -c 'highwater lock $NAME --ttl 6s -c \"./worker &\"; echo $? >result'")
			c.await("pid")
			c.revoke()
			t.result("76\n0")
			c.awaitExit("pid")
		},
		"Ctrl-C while waiting aborts a script": func(c *lockCase) {
			c.acquire(0)
			t := c.bash("bash -c 'highwater lock $NAME --wait 1h true; echo continued >result'")
			c.awaitWaiter()
			t.press(ctrlC)
			t.result("130")
		},
		"each signal arrives once": func(c *lockCase) {
			c.write("count", `for s in INT USR1 TERM; do trap "echo $s >>result" $s; done
				echo $$ >pid; while [ -e pid ]; do sleep 0.05; done`)
			t := c.terminal("sh -c 'echo $$ >lock; exec highwater lock $NAME --ttl 6s sh count'")
			c.await("pid")
			lock, want := c.pid("lock"), ""
			expect := func(name string) {
				want += name + "\n"
				testkit.Until(c, "the job gets "+name, func() bool { return len(c.read("result")) >= len(want) })
				if got := c.read("result"); got != want {
					c.Fatalf("the job got %q, want %q", got, want)
				}
			}
			// While lock is stopped, a duplicate cannot merge with the original.
			testkit.Pause(c.T, lock)
			t.press(ctrlC)
			expect("INT")
			c.must(syscall.Kill(-lock, syscall.SIGUSR1))
			expect("USR1")
			c.must(syscall.Kill(lock, syscall.SIGCONT))
			c.awaitRenewal()
			c.must(syscall.Kill(lock, syscall.SIGTERM))
			expect("TERM")
			c.must(syscall.Kill(lock, syscall.SIGINT))
			expect("INT")
		},
	})
}
