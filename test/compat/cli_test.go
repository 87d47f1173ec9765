package compat

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// flagOrVariable matches the start of a flag's entry in the help, or one of its environment variables.
var flagOrVariable = regexp.MustCompile(`(?m)^  (?:(-\w), |    )--(\[no-\])?([\w-]+)(=?)|\$HIGHWATER_\w+`)

// addFlags adds the flags of a command to f, and returns the command's help.
func addFlags(t *testing.T, f facts, binary, command string) string {
	help, flag := output(t, binary, append(strings.Fields(command), "--help")...), ""
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	for _, m := range flagOrVariable.FindAllStringSubmatch(flags, -1) {
		if m[3] == "" {
			f[flag+" "+m[0]] = true
			continue
		}
		flag = command + "--" + m[3] + m[4]
		for _, form := range []string{"", m[1], m[2]} {
			f[strings.TrimSpace(flag+" "+form)] = true
		}
	}
	return help
}

func TestFlagsAndVariablesAreKept(t *testing.T) {
	t.Parallel()
	testbin.EachSupported(t, testFlagsAndVariablesAreKept)
}

func testFlagsAndVariablesAreKept(t *testing.T, old string) {
	released, current := facts{}, facts{}
	for commands := []string{""}; len(commands) > 0; commands = commands[1:] {
		help := addFlags(t, released, old, commands[0])
		addFlags(t, current, testbin.Current(t), commands[0])
		for _, m := range regexp.MustCompile(`(?m)^  (`+commands[0]+`[a-z][\w-]* )   `).FindAllStringSubmatch(help, -1) {
			commands = append(commands, m[1])
		}
	}
	wantExamples(t, released, "--help -h", "acquire --ttl= $HIGHWATER_TTL", "snapshot restore --yes")
	wantKept(t, released, current)
}

// script is run with --json. $token and $session are the latest values of those fields.
const script = `version
acquire a --ttl 1h --holder me --lock-delay 1s --metadata {"job":1}
acquire a --holder other
acquire a --ttl 1ms
renew a --token $token
get a
list
token $token
release a --token $token
renew a --token $token
get a
session create --ttl 1h
acquire b --session $session
session renew $session
session get $session
session list
revoke b --reason test
token $token
session end $session
session renew $session
sequence start orders 100
next orders --count 2
sequence list
floor
status
node list
snapshot save backup
snapshot inspect backup
snapshot restore backup --yes`

// incidental matches fields that appear only if the machine stalls: the client retries, or a node looks unhealthy.
// The test of the routes checks that they still exist.
var incidental = regexp.MustCompile(`\.replayed$|\]\.(reason|cause)$`)

// runScript returns the exit codes, problem types and JSON field types of the script. The server uses an auth
// file from the release old, and the command line is configured by environment variables.
func runScript(t *testing.T, old, cli, node string) facts {
	dir := t.TempDir()
	var key struct {
		Key  string
		Line json.RawMessage
	}
	printed := output(t, old, "key", "new", "--json", "--name", "ops", "--right", "admin:*",
		"--right", "read:*", "--right", "lease:*", "--right", "sequence:*", "--right", "operate:*")
	must(t, json.Unmarshal([]byte(printed), &key))
	authFile := filepath.Join(dir, "keys")
	must(t, os.WriteFile(authFile, key.Line, 0o600))
	s := serve(t, node, "--auth-file", authFile)
	f, latest := facts{}, map[string]string{}
	for i, line := range strings.Split(script, "\n") {
		args := strings.Fields(os.Expand(line, func(name string) string { return latest["."+name] }))
		var stdout, stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), cli, append(args, "--json")...)
		cmd.Env = []string{"HIGHWATER_ENDPOINTS=" + s.Endpoint(0), "HIGHWATER_API_KEY=" + key.Key}
		cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &stdout, &stderr
		step := fmt.Sprintf("%d. %s: ", i+1, line)
		if err := cmd.Run(); err != nil {
			t.Log(step, err, strings.TrimSpace(stderr.String()))
		}
		f[fmt.Sprint(step, "exit ", cmd.ProcessState.ExitCode())] = true
		walkJSON(t, cmp.Or(stdout.String(), stderr.String()), func(path string, value any) {
			if incidental.MatchString(path) {
				return
			}
			latest[path] = fmt.Sprint(value)
			f[fmt.Sprintf("%s%s is %T", step, path, value)] = true
			if path == ".type" || path == ".reason" || path == ".state" {
				f[fmt.Sprint(step, path, " = ", value)] = true
			}
		})
	}
	return f
}

func TestExitCodesAndJSONOutputAreKept(t *testing.T) {
	t.Parallel()
	testbin.EachSupported(t, testExitCodesAndJSONOutputAreKept)
}

func testExitCodesAndJSONOutputAreKept(t *testing.T, old string) {
	current := testbin.Current(t)
	released := runScript(t, old, old, old)
	wantExamples(t, released, "3. acquire a --holder other: exit 75", "6. get a: .token is json.Number",
		"29. snapshot restore backup --yes: exit 0")
	t.Run("both new", func(t *testing.T) { wantKept(t, released, runScript(t, old, current, current)) })
	t.Run("old client", func(t *testing.T) { wantKept(t, released, runScript(t, old, old, current)) })
	t.Run("old server", func(t *testing.T) { wantKept(t, released, runScript(t, old, current, old)) })
}
