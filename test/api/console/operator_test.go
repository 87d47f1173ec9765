package console

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/nginxtest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// operator has a browser and a shell, which reach one node in the same way.
type operator struct {
	*browser
	endpoint string
	env      []string
	key      func(permissions string) string
}

const (
	allPermissions = "lease:* sequence:* operate:* admin:*"
	oneSequence    = "sequence:invoice-numbers sequence:unused"
)

// The cases share a node and a browser, and use names of their own. The restore is last, because it affects all leases.
func TestConsoleAnswersAnOperator(t *testing.T) {
	t.Parallel()
	for _, way := range testkit.ByTier(t, nil, []string{"nginx"}, []string{"nginx", "HTTPS"}) {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			o := newOperator(t, way == "HTTPS")
			for _, c := range []struct {
				name  string
				check func(*operator)
				inCI  bool
			}{
				{"a job lists its runs", jobListsItsRuns, true},
				{"a record allows a rerun", recordAllowsARerun, true},
				{"a writer describes its record", writerDescribesItsRecord, false},
				{"a revocation names the lock delay", revocationNamesTheLockDelay, false},
				{"an idle pool has past holders", idlePoolHasPastHolders, false},
				{"a resource comes before its runs", resourceComesBeforeItsRuns, false},
				{"a prefix is no resource", prefixIsNoResource, false},
				{"commands keep invisible characters", commandsKeepInvisibleCharacters, false},
				{"restored leases are explained", restoredLeasesAreExplained, true},
				{"a key sees its one sequence", keySeesItsOneSequence, true},
			} {
				if !c.inCI && !testkit.Slow {
					continue
				}
				t.Run(c.name, func(t *testing.T) {
					o.t = t
					c.check(o)
				})
			}
		})
	}
}

// newOperator starts a node with API keys, and signs in. The node serves HTTPS, or else is behind nginx.
func newOperator(t *testing.T, https bool) *operator {
	authFile, key := newKeys(t, allPermissions, oneSequence)
	o := &operator{key: key, env: []string{"HIGHWATER_API_KEY=" + key(allPermissions)}}
	binaries := []string{testbin.Current(t)}
	if https {
		certs := t.TempDir()
		ca := filepath.Join(certs, "ca.crt")
		testbin.Run(t, nil, binaries[0], "cert", "init", "--dir", certs)
		testbin.Run(t, nil, binaries[0], "cert", "node", "--dir", certs, "--id", "n1", "--host", "127.0.0.1")
		n := startNodes(t, binaries, "--auth-file", authFile,
			"--tls-cert", filepath.Join(certs, "n1.crt"), "--tls-key", filepath.Join(certs, "n1.key"))[0]
		o.browser, o.endpoint = newBrowser(t, "HOME="+homeThatTrusts(t, ca)), "https://"+n.addr
		o.env = append(o.env, "HIGHWATER_TLS_CA="+ca)
	} else {
		n := startNodes(t, binaries, "--auth-file", authFile)[0]
		o.browser, o.endpoint = newBrowser(t), nginxtest.Start(t, "http://"+n.addr)
	}
	o.env = append(o.env, "HIGHWATER_ENDPOINTS="+o.endpoint)
	o.sh("highwater health --wait 1m")
	o.call("Emulation.setDeviceMetricsOverride", `{"width":1200,"height":800,"deviceScaleFactor":1,"mobile":false}`)
	o.visit("")
	o.enter("#key", key(allPermissions))
	o.see("#health", "1 of 1 node healthy")
	return o
}

// homeThatTrusts returns a home directory in which Chromium finds a CA, as if its user had imported it.
func homeThatTrusts(t *testing.T, ca string) string {
	testkit.Requires(t, "certutil")
	home := t.TempDir()
	database := filepath.Join(home, ".pki/nssdb")
	testkit.Must(t, os.MkdirAll(database, 0o700))
	testkit.Run(t, exec.Command("certutil", "-d", "sql:"+database, "-N", "--empty-password"))
	testkit.Run(t, exec.Command("certutil", "-d", "sql:"+database, "-A", "-n", "cluster", "-t", "C,,", "-i", ca))
	return home
}

func (o *operator) command(script string) *exec.Cmd {
	cmd := testbin.Command(o.t, o.env, "/bin/sh", "-ec", script)
	cmd.Dir = o.t.TempDir()
	return cmd
}

// sh returns the output of a script that must succeed.
func (o *operator) sh(script string) string {
	o.t.Helper()
	return testkit.Run(o.t, o.command(script))
}

// prints checks the output of a script.
func (o *operator) prints(script, want string) {
	o.t.Helper()
	if got := o.sh(script); !strings.Contains(got, want) {
		o.t.Errorf("%s printed %q, want %q", script, got, want)
	}
}

func (o *operator) visit(view string) { o.open(o.endpoint + "/#" + view) }

func (o *operator) visitResource(name string) {
	o.t.Helper()
	o.visit("tab=leases&resource=" + url.QueryEscape(name))
	o.until(`$('#resource').value === %q`, name)
}

func revocationNamesTheLockDelay(o *operator) {
	o.sh("highwater acquire delayed --ttl 1h --lock-delay 1m")
	o.visitResource("delayed")
	o.see("#summary", "a lock delay of 60 s follows the lease")
	o.see("#history", "current")
	o.click("#stop-refreshing")
	o.click("#revoke")
	o.see("#dialog", "nobody can acquire it for 60 s, because its lock delay cannot be revoked")
	o.checkAccessible("revocation with a lock delay")
	o.click("#confirm")
	o.see("#notice", "Revoked")
	o.see("#lease", "in its lock delay")
	o.miss("#history", "current")
}

func idlePoolHasPastHolders(o *operator) {
	o.sh("for host in first second; do highwater lock exports --limit 2 --holder $host -- true; done")
	o.visitResource("exports")
	o.see("#slots", "0 slots held")
	o.see("#past tbody tr", "exports/0 second")
	o.see("#past", "exports/0 first")
	o.miss("#history", "Holders")
	o.miss("main", "No run is recorded")
	o.checkAccessible("idle pool")
	o.visitResource("export")
	o.see("#history", "Holders")
	o.miss("#slots", "slots")
}

func prefixIsNoResource(o *operator) {
	o.sh("highwater acquire invoices/1 --ttl 1h")
	o.visit("tab=leases")
	o.until(`$('#resource').value === ''`)
	o.enter("#resource", "invoices/")
	o.until(`$('#prefix').value === 'invoices/' && $('#resource').value === ''`)
	o.see("#leases tbody", "invoices/1")
	o.miss("main", "empty segment")

	o.enter("#resource", "invoices//1") // nginx would merge the slashes
	o.see("#lease", "empty segment")
	o.until(`!$('#history').checkVisibility() && !$('#queue').checkVisibility()`)
	o.enter("#resource", strings.Repeat("x", 513))
	o.until(`$('#queue .problem').textContent && $('#history .problem').textContent &&
		$('main').innerText.match(/1 to 512 bytes/g).length === 1`)
}

func commandsKeepInvisibleCharacters(o *operator) {
	const name = "bidi/a\u202eb\u00a0c"
	o.sh("highwater acquire '" + name + "' --ttl 1s --min-hold 1h")
	o.visitResource(name)
	o.see("#lease code", "bidi/a")
	printed := o.sh(o.eval(`$('#lease code').innerText`).(string))
	o.see("#lease", "not held")

	_, suggestion, _ := strings.Cut(printed, "--resource ")
	o.prints("printf '<%s>' "+suggestion, "<"+name+">")
}
