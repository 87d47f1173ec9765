package scenarios

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/pgtest"
)

// pageBlock matches a code block, with the name of the file that the reader is to save it in, if any.
var pageBlock = regexp.MustCompile("(?s)(?:Save this as `([^`]+)`:\n\n)?```(\\w+)\n(.*?)```")

// pageScript turns the blocks of a page into a Bash script, and returns what the script must print. It omits the block
// that builds and starts highwater dev, which needs fixed ports.
func pageScript(page string) (script, output string) {
	for _, m := range pageBlock.FindAllStringSubmatch(page, -1) {
		file, language, text := m[1], m[2], m[3]
		switch {
		case file != "":
			script += fmt.Sprintf("cat > %s <<'END'\n%sEND\n", file, text)
		case language == "sh" && !strings.Contains(text, "highwater dev"):
			script += "{\n" + text + "} >&2\n"
		case language == "console":
			for step := range strings.SplitSeq(strings.TrimPrefix(text, "$ "), "$ ") {
				line, printed, _ := strings.Cut(step, "\n")
				if printed == "…\n" {
					line, printed = line+" >&2", ""
				}
				script, output = script+line+"\n", output+printed
			}
		}
	}
	return script, output
}

// rulesOf returns the titles of a page's rules for a block.
func rulesOf(t *testing.T, name string) (titles []string) {
	_, section, _ := strings.Cut(testkit.Read(t, name), "## Rules for a block\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile(`(?m)^\d\. \*\*(.*?)[.,]\*\*`).FindAllStringSubmatch(section, -1) {
		titles = append(titles, m[1])
	}
	return titles
}

func TestFirstPagesKeepTheRulesOfTheReferenceInOrder(t *testing.T) {
	const forAllClients = 5
	all := rulesOf(t, "docs/reference/transactions.md")
	for _, dir := range []string{"client", "clients/java", "clients/python", "clients/typescript"} {
		got := rulesOf(t, dir+"/README.md")
		want := slices.Clone(all[:forAllClients])
		for _, rule := range all[forAllClients:] {
			if slices.Contains(got, rule) {
				want = append(want, rule)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s/README.md has the rules %q, want %q", dir, got, want)
		}
	}
}

// followFirstPage runs a client's first page in an empty directory, as the owner of an empty database. Before it ends the
// trial, it runs the page's job with a stale token. Afterwards, it repeats the page's installation, which must leave the
// existing table unguarded. standIns has pairs of a command of the page and its replacement.
func followFirstPage(t *testing.T, name string, env []string, standIns ...string) {
	page := testkit.Read(t, name)
	if words := len(strings.Fields(page)); words > 1500 {
		t.Errorf("%s has %d words, want at most 1500", name, words)
	}
	server := pgtest.Start(t)
	admin := server.Open(t, "postgres", "postgres")
	for _, statement := range []string{"CREATE ROLE me LOGIN PASSWORD 'secret'", "CREATE DATABASE billing OWNER me"} {
		_, err := admin.Exec(statement)
		must(t, err)
	}
	env = append(env, startCluster(t, 1).via(0), "DATABASE_URL=postgres://me:secret@"+server.Addr()+"/billing",
		"JDBC_URL=jdbc:postgresql://"+server.Addr()+"/billing?user=me&password=secret")

	script, want := pageScript(page)
	job := regexp.MustCompile(`(?m)^\$ (.* B-1042)$`).FindStringSubmatch(page)
	if job == nil {
		t.Fatalf("%s runs no job for B-1042", name)
	}
	install, uninstall := testkit.BlockWith(t, name, "sh", "fence install"), testkit.BlockWith(t, name, "sh", "fence uninstall")
	script = strings.NewReplacer(append(standIns, uninstall, "true\n")...).Replace(script) + `
		psql "$DATABASE_URL" -c "SELECT fence.enter('invoices/B-1042', 900000000000000)" >&2
		psql "$DATABASE_URL" -Atc "SELECT amount FROM invoices ORDER BY id"
		` + job[1] + ` 2>&1 || echo "exit $?"
		{ ` + uninstall + `} >&2
		bash -c "$0" >&2 || echo refused
		psql "$DATABASE_URL" -c "UPDATE invoices SET amount = 0"`
	cmd := command(t, env, "bash", "-ec", script, install)
	cmd.Dir = t.TempDir()
	got := testkit.Run(t, cmd)
	pattern := "^" + regexp.QuoteMeta(want) + "107\n200\n.*not .*billed.*stale.*\nexit 1\nrefused\nUPDATE 2\n$"
	if !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
		t.Errorf("%s printed\n%s\nwant a match for\n%s", name, got, pattern)
	}
}

// checkoutOf returns a CHECKOUT setting with a copy of one client, because installing it writes beside its source.
func checkoutOf(t *testing.T, client string) string {
	dir := t.TempDir()
	run(t, nil, "bash", "-ec", `set -o pipefail; cd "$0"; git ls-files -z "clients/$1" | xargs -0 cp -P --parents -t "$2"`,
		testkit.Path("."), client, dir)
	return "CHECKOUT=" + dir
}

// Other modules come from the cache if they are there.
func TestGoFirstPageLeadsToAFencedJob(t *testing.T) {
	testkit.Requires(t, "go", "psql")
	t.Parallel()
	cache, proxy, _ := strings.Cut(strings.TrimSpace(run(t, nil, "go", "env", "GOMODCACHE", "GOPROXY")), "\n")
	followFirstPage(t, "client/README.md", []string{
		"CHECKOUT=" + testkit.Path("."), "GOPROXY=file://" + cache + "/cache/download," + proxy, "GOSUMDB=off", "GOWORK=off",
	})
}

// pip finds the other libraries, in their locked versions, on PYTHONPATH.
func TestPythonFirstPageLeadsToAFencedJob(t *testing.T) {
	testkit.Requires(t, python, "psql")
	t.Parallel()
	libraries := strings.TrimSpace(run(t, nil, python, "-c", "import sysconfig; print(sysconfig.get_path('purelib'))"))
	followFirstPage(t, "clients/python/README.md", []string{checkoutOf(t, "python"), "PYTHONPATH=" + libraries},
		"python3 -m venv", python+" -m venv --without-pip",
		"pip install", "python -m pip --isolated install --no-index --no-build-isolation")
}

// In CI, clients/typescript/scripts/check runs the commands that build the package, so this test takes a compiled copy.
func TestTypeScriptFirstPageLeadsToAFencedJob(t *testing.T) {
	testkit.Requires(t, "npm", "psql")
	t.Parallel()
	const page = "clients/typescript/README.md"
	build := testkit.BlockWith(t, page, "sh", "npm pack")
	lockedDriver := "ln -s " + nodeTools + "/libraries/node_modules/pg node_modules"
	compiled := "mkdir node_modules; ln -s " + filepath.Dir(nodeScript(t, "")) + " node_modules/highwater\n" + lockedDriver + "\n"
	followFirstPage(t, page, []string{checkoutOf(t, "typescript")},
		build, testkit.ByTier(t, compiled, compiled, strings.Replace(build, "npm install pg", lockedDriver, 1)))
}
