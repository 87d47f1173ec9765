package manual

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

var updateDocs = flag.Bool("update-docs", false, "write the output of the docs' commands into the docs")

// shell is a Bash process that runs the commands of a page one at a time, as a reader would.
type shell struct {
	t      *testing.T
	dir    string
	input  io.Writer
	output *bufio.Reader
}

// shellLoop runs commands that end with a zero byte, and ends the output of each with the byte 1. It finally kills its
// jobs.
const shellLoop = `exec 3<&0 < /dev/null 2>&1
trap 'kill -KILL $(jobs -p) 2> /dev/null; wait' EXIT
while IFS= read -r -d '' next_command <&3; do eval "$next_command" 3<&-; printf '\1'; done`

// newShell starts a shell in an empty directory, through the command in wrapper if there is one. It has highwater on
// its PATH, and the repository in $CHECKOUT.
func newShell(t *testing.T, wrapper []string, env ...string) *shell {
	t.Helper()
	args := append(wrapper, "bash", "-c", shellLoop)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(testbin.Current(t))+":"+os.Getenv("PATH"))
	cmd.Dir = t.TempDir()
	return startShell(t, cmd, env...)
}

// startShell starts a command that runs shellLoop.
func startShell(t *testing.T, cmd *exec.Cmd, env ...string) *shell {
	t.Helper()
	// Some pages stop a process; see testkit.Pausable. The shell must survive the test binary, to kill its jobs when its
	// input ends.
	platform.SetProcessGroup(cmd)
	cmd.Env = append(append(cmd.Env, "CHECKOUT="+testkit.Path(".")), env...)
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	must(t, err)
	t.Cleanup(func() {
		input.Close()
		cmd.Wait()
	})
	return &shell{t, cmd.Dir, input, bufio.NewReader(output)}
}

// newIsolatedShell starts a shell in a network namespace, where it has all ports and addresses to itself. Its mounts
// are its own too.
func newIsolatedShell(t *testing.T, env ...string) *shell {
	t.Helper()
	testkit.Requires(t, "unshare", "ip")
	if out, err := exec.Command("unshare", "--net", "--mount", "--map-root-user", "true").CombinedOutput(); err != nil {
		t.Skipf("requires a network namespace (unshare, on Linux): %v %s", err, out)
	}
	sh := newShell(t, []string{"unshare", "--net", "--mount", "--map-root-user"}, env...)
	sh.must("ip link set lo up")
	return sh
}

// run returns what a command prints.
func (s *shell) run(command string) string {
	s.t.Helper()
	fmt.Fprint(s.input, command, "\x00")
	printed, err := s.output.ReadString(1)
	if err != nil {
		s.t.Fatalf("the shell exited during\n%s\nand printed\n%s", command, printed)
	}
	return strings.TrimSuffix(printed[:len(printed)-1], "\n")
}

// must runs a script, and ends the test if one of its commands fails.
func (s *shell) must(script string) {
	s.t.Helper()
	printed := s.run("set -E; trap 'echo \"FAILED: $BASH_COMMAND\"' ERR\n" + script + "\ntrap - ERR; set +E")
	if strings.Contains(printed, "FAILED: ") {
		s.t.Fatal(printed)
	}
}

// omitted stands for output that a page does not show. The command must then succeed.
const omitted = "…"

// skipped replaces a command that follow is not to run.
const skipped = ""

// nodesDiffer begins a warning that a reader with a current directory must never get.
const nodesDiffer = "warning: the running nodes differ"

// succeed runs one command line, and ends the test unless its status is 0, or if it prints nodesDiffer.
func (s *shell) succeed(command string) {
	s.t.Helper()
	printed := s.run(command + "\necho status $?")
	if !strings.HasSuffix(printed, "status 0") || strings.Contains(printed, nodesDiffer) {
		s.t.Fatalf("$ %s\n%s", command, printed)
	}
}

// confirmed answers the questions of highwater apply and highwater floor, as a reader with a terminal would.
func confirmed(command string) string {
	return strings.NewReplacer("highwater apply ", "highwater apply --yes ", "floor --at-least", "floor --yes --at-least").Replace(command)
}

// observes matches commands that change nothing. A reader is slower than the nodes, so a test repeats these until they
// print what the page says.
var observes = regexp.MustCompile(`^(highwater node list|cat \S+\.log)\b`)

// follow runs the console blocks directly under the given headings of a page, or all its blocks if headings is nil, and
// compares what they print. prepare, if set, can change each command and act before it.
func (s *shell) follow(page string, headings []string, prepare func(heading, command string) string) {
	s.t.Helper()
	ran := false
	for i, b := range readBlocks(s.t, page) {
		if headings != nil && !slices.Contains(headings, b.Heading) {
			continue
		}
		ran = true
		for k, command := range b.commands {
			prepared := command
			if prepare != nil {
				prepared = prepare(b.Heading, command)
			}
			if prepared == skipped {
				continue
			}
			prepared = confirmed(prepared)
			if b.printed[k] == omitted {
				s.succeed(prepared)
				continue
			}
			got, began := "", time.Now()
			differs := func() error {
				if normal(got) == normal(b.printed[k]) {
					return nil
				}
				return fmt.Errorf("%s:%d: $ %s\nprints\n%s\nbut the page says\n%s", page, b.Start, command, got, b.printed[k])
			}
			testkit.Eventually(s.t, "the output that the page shows", func() error {
				got = s.run(prepared)
				if !observes.MatchString(command) || *updateDocs && time.Since(began) > time.Minute {
					return nil
				}
				return differs()
			})
			if *updateDocs && differs() != nil {
				b.printed[k] = got
				rewriteBlock(s.t, page, i, b)
			}
			must(s.t, differs())
		}
	}
	if !ran {
		s.t.Fatalf("%s has no console block under %q", page, headings)
	}
}

// block is a console block: commands, each with what it prints.
type block struct {
	testkit.Block
	commands []string
	printed  []string
}

// pageLock keeps parallel tests from reading a page that -update-docs is rewriting.
var pageLock sync.Mutex

// readBlocks parses the console blocks of a page. A command continues after a line that ends with a backslash.
func readBlocks(t *testing.T, page string) (blocks []block) {
	pageLock.Lock()
	defer pageLock.Unlock()
	for _, console := range testkit.Blocks(t, page, "console") {
		b := block{Block: console}
		for line := range strings.SplitSeq(strings.TrimSuffix(b.Text, "\n"), "\n") {
			last := len(b.commands) - 1
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				b.commands, b.printed = append(b.commands, command), append(b.printed, "")
			} else if strings.HasSuffix(b.commands[last], `\`) {
				b.commands[last] += "\n" + line
			} else {
				b.printed[last] = strings.TrimPrefix(b.printed[last]+"\n"+line, "\n")
			}
		}
		blocks = append(blocks, b)
	}
	return blocks
}

// rewriteBlock replaces the page's console block of that index with b.
func rewriteBlock(t *testing.T, page string, index int, b block) {
	pageLock.Lock()
	defer pageLock.Unlock()
	var text []string
	for k, command := range b.commands {
		text = append(text, strings.TrimSuffix("$ "+command+"\n"+b.printed[k], "\n"))
	}
	lines, old := strings.Split(testkit.Read(t, page), "\n"), testkit.Blocks(t, page, "console")[index]
	lines = slices.Replace(lines, old.Start, old.End, text...)
	must(t, os.WriteFile(testkit.Path(page), []byte(strings.Join(lines, "\n")), 0o644))
}

// normal replaces what differs from run to run.
func normal(printed string) string {
	for _, differs := range [][2]string{
		{`(?m)^(Created symlink|Removed) "?/etc/systemd/.*`, ""}, // systemctl says so only the first time
		{`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z`, "TIME"},
		{`"(remaining|waited|retry_after)_ms":\d+`, `"${1}_ms":N`},
		{`[0-9a-f]{32}`, "SESSION"},
		{`\b[4-9]\d{13,14}\b`, "TOKEN"}, // above the automatic floor, or the floor of highwater dev
		{`(leader|follower) +(yes|no) +\S+ +\d+ +\S+`, "ROLE $2 CONTACT LAG VERSION"},
		{`\b(term|index|entry|entries up to) \d+`, "$1 N"},
		{`\b(checksum|digest) [0-9a-f]{16}`, "$1 SUM"},
		{`\b(says|by|:) (the )?node (at )?[n\d.:]+`, "$1 NODE"},
		{`, \d+ bytes`, ", N bytes"},
		{`"node":"n\d"`, `"node":"N"`},
		{`\b(\d+[hm])*\d+(\.\d+)?(ms|µs|s)\b`, "DURATION"},
	} {
		printed = regexp.MustCompile(differs[0]).ReplaceAllString(printed, differs[1])
	}
	return strings.Join(strings.Fields(printed), " ")
}
