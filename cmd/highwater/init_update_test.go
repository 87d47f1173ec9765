package main

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/testkit"
)

// clusterDir is a directory that highwater init has written.
type clusterDir struct {
	t   *testing.T
	dir string
}

func newClusterDir(t *testing.T, args ...string) clusterDir {
	d := clusterDir{t, t.TempDir()}
	d.init(exitDone, "", args...)
	return d
}

func (d clusterDir) path(name string) string { return filepath.Join(d.dir, name) }
func (d clusterDir) read(name string) string { return filesBelow(d.t, d.dir)[name] }

func (d clusterDir) edit(name, pattern, replacement string) {
	text := regexp.MustCompile(pattern).ReplaceAllString(d.read(name), replacement)
	must(d.t, os.WriteFile(d.path(name), []byte(text), 0o600))
}

func (d clusterDir) init(code int, want string, args ...string) string {
	d.t.Helper()
	if slices.Contains(args, "--update") {
		d.requireLoopback()
	}
	return expect(d.t, code, want, append([]string{"init", "--dir", d.dir}, args...)...)
}

// requireLoopback keeps an update, which dials the directory's URLs, from reaching another machine.
func (d clusterDir) requireLoopback() {
	d.t.Helper()
	urls := regexp.MustCompile(`https?://(?:\[([^]]+)|([\w.-]+))`)
	for name, text := range filesBelow(d.t, d.dir) {
		for _, match := range urls.FindAllStringSubmatch(text, -1) {
			host := match[1] + match[2]
			if strings.HasSuffix(name, ".env") && host != "localhost" && !net.ParseIP(host).IsLoopback() {
				d.t.Fatalf("%s names the host %s, want only loopback addresses in a test of --update", name, host)
			}
		}
	}
}

// unchanged runs an init that must change no file.
func (d clusterDir) unchanged(code int, want string, args ...string) string {
	d.t.Helper()
	before := filesBelow(d.t, d.dir)
	printed := d.init(code, want, args...)
	if !maps.Equal(before, filesBelow(d.t, d.dir)) {
		d.t.Fatalf("init %q changed files, want none changed:\n%s", args, printed)
	}
	return printed
}

// update also checks that a second run changes nothing.
func (d clusterDir) update(want string, args ...string) string {
	d.t.Helper()
	args = append(args, "--update")
	printed := d.init(exitDone, want, args...)
	d.unchanged(exitDone, "Nothing changed", args...)
	return printed
}

func (d clusterDir) wantText(name string, parts ...string) {
	d.t.Helper()
	for _, part := range parts {
		if got := d.read(name); !strings.Contains(got, part) {
			d.t.Errorf("%s has\n%s\nwant %q in it", name, got, part)
		}
	}
}

var findAPIKey = regexp.MustCompile(`hwk_\S+`).FindString

func (d clusterDir) addKey(name string) string {
	return findAPIKey(expect(d.t, exitDone, "--update", "key", "new", "--name", name, "--right=lease:*", "--add-to", d.path("keys")))
}

func (d clusterDir) wantAccepted(want bool, keys ...string) {
	d.t.Helper()
	for _, name := range []string{"keys", "n1/keys", "n2/keys"} {
		file, err := auth.Open(d.path(name))
		must(d.t, err)
		for _, key := range keys {
			if got := file.Find(key) != nil; got != want {
				d.t.Errorf("%s accepts %q: %v, want %v", name, key, got, want)
			}
		}
	}
}

// onLoopback returns the argument for the node nI at a free port.
func onLoopback(t *testing.T, i int) string {
	return fmt.Sprintf("n%d=127.0.7.%[1]d:%d", i, testkit.FreePort(t))
}

func TestUpdateAddsRevokesAndRotatesKeys(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1), onLoopback(t, 2))
	own := func() []string {
		return []string{findAPIKey(d.read("operator.env")), findAPIKey(d.read("n1/highwater.env")), findAPIKey(d.read("n2/highwater.env"))}
	}
	d.edit("keys", `\z`, "# no final newline")
	old := append(own(), d.addKey("app"))
	d.update("n2/keys: added app")
	d.wantAccepted(true, old...)

	d.edit("keys", `\{.*\n`, "")
	if printed := d.update("Issued a new join key"); findAPIKey(printed) != "" {
		t.Errorf("the update printed a secret:\n%s", printed)
	}
	d.wantAccepted(false, old...)
	d.wantAccepted(true, own()...)
	d.wantText("keys", "# no final newline\n")

	must(t, os.Remove(d.path("operator.env")))
	d.update("earlier key named operator")
	d.wantAccepted(true, own()...)
	d.edit("operator.env", `hwk_\S+`, "")
	d.edit("n2/highwater.env", `.*API_KEY.*\n`, "")
	d.update("Issued a new operator key")
	d.wantAccepted(true, own()...)
	d.edit("operator.env", `hwk_\S+`, `"$$(pass show highwater)"`)
	d.unchanged(exitDone, "Nothing changed", "--update")
}

func TestKeyIsAddedOnlyWhereItWillWork(t *testing.T) {
	d := newClusterDir(t, onLoopback(t, 1))
	add := func(code int, want string, args ...string) {
		t.Helper()
		expect(t, code, want, append([]string{"key", "new", "--name=app", "--right=lease:*"}, args...)...)
	}
	identity := []string{"--issuer=https://issuer.example", "--subject=s", "--add-to", d.path("keys")}
	add(exitDone, "Added", identity...)
	before := filesBelow(t, d.dir)
	add(exitFailed, "already has that issuer", identity...)
	add(exitFailed, "no such file", "--add-to", d.path("key"))
	add(exitFailed, "line 1", "--add-to", d.path("operator.env"))
	add(exitFailed, "is a copy", "--add-to", d.path("n1/keys"))
	t.Setenv("HIGHWATER_ADD_TO", d.path("keys"))
	add(exitUsage, "HIGHWATER_ADD_TO in the environment")
	if !maps.Equal(before, filesBelow(t, d.dir)) {
		t.Error("key new changed a file, want none changed")
	}
}

func TestRenewedCertificatesKeepTheirNamesAndTheCA(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1), "--name=all.localhost")
	d.init(exitDone, "", onLoopback(t, 2), "--name=own.localhost")
	before := filesBelow(t, d.dir)
	d.init(exitDone, "valid until", "--update", "--renew")
	for name, wantSame := range map[string]bool{"n1/n1.crt": false, "n2/n2.key": false, "certs/ca.crt": true, "certs/ca.key": true} {
		if same := d.read(name) == before[name]; same != wantSame {
			t.Errorf("%s is unchanged: %v, want %v", name, same, wantSame)
		}
	}
	d.update("No node needs a restart", "--name=new.localhost")
	wantHosts(t, d.dir, "n1", "all.localhost", "new.localhost", "127.0.7.1")
	wantHosts(t, d.dir, "n2", "all.localhost", "own.localhost", "new.localhost", "127.0.7.2")
}

func TestUpdateListsEveryNodeAndKeepsTheUsersText(t *testing.T) {
	t.Parallel()
	port := testkit.FreePort(t)
	withPorts := strings.NewReplacer("API", fmt.Sprint(port), "PEER", fmt.Sprint(port+1)).Replace
	d := newClusterDir(t, withPorts("n1=127.0.7.1:API"), "--name=localhost")
	const own = "# don't remove\n#HIGHWATER_JOIN=x\nGOMEMLIMIT=1GiB\nHIGHWATER_AUDIT_LOG=/var/log/highwater/audit\n"
	d.edit("n1/highwater.env", `.*_AUDIT_LOG.*\n`, own)
	d.edit("n1/highwater.env", `\n`, "\r\n")
	d.edit("operator.env", `=(https.*)`, withPorts("=\"$1,\\\nhttps://localhost:API\" # and the balancer"))
	printed := d.update("after each: n1\n", withPorts("n3=127.0.7.3:API"), withPorts("n2=[::1]:API"))
	if !strings.Contains(printed, "another node sets HIGHWATER_AUDIT_LOG") {
		t.Errorf("the update printed\n%s\nwant a warning of the setting that the new nodes lack", printed)
	}
	urls := withPorts("'https://127.0.7.1:API,https://127.0.7.3:API,https://[::1]:API")
	for _, id := range []string{"n1", "n2", "n3"} {
		d.wantText(id+"/highwater.env", withPorts("CLUSTER='n1=127.0.7.1:PEER,n3=127.0.7.3:PEER,n2=[::1]:PEER'\n"), "JOIN="+urls+"'\n")
	}
	d.wantText("n1/highwater.env", own)
	d.wantText("operator.env", urls+withPorts(",https://localhost:API' # and the balancer\n"))
	wantHosts(t, d.dir, "n3", "localhost", "127.0.7.3")
}

func TestUpdateChecksEverythingBeforeItWrites(t *testing.T) {
	t.Parallel()
	for want, damage := range map[string]func(clusterDir){
		"keys: line 3":      func(d clusterDir) { d.edit("keys", `\z`, "hwk_secret") },
		"must give admin:*": func(d clusterDir) { d.edit("keys", `\["admin:\*"\]`, `["read:*"]`) },
		"--forget n2":       func(d clusterDir) { must(t, os.RemoveAll(d.path("n2"))) },
		"ca.key":            func(d clusterDir) { must(t, os.Remove(d.path("certs/ca.key"))) },
		"the CA that signed": func(d clusterDir) {
			d.edit("certs/ca.crt", `(?s).+`, newClusterDir(t, onLoopback(t, 1)).read("certs/ca.crt"))
		},
		"line 1: must set one": func(d clusterDir) { d.edit("operator.env", `\nexport`, "") },
		"names https://[::1]":  func(d clusterDir) { d.edit("n2/highwater.env", `JOIN=`, "JOIN=https://[::1],") },
		"n3 already exists":    func(d clusterDir) { must(t, os.Mkdir(d.path("n3"), 0o700)) },
		"must be a regular file": func(d clusterDir) {
			must(t, os.Remove(d.path("n2/keys")))
			must(t, os.Mkdir(d.path("n2/keys"), 0o700))
		},
	} {
		d := newClusterDir(t, onLoopback(t, 1), onLoopback(t, 2))
		damage(d)
		d.unchanged(exitFailed, want, "--update", "--renew", onLoopback(t, 3))
	}
	n1, n2 := onLoopback(t, 1), onLoopback(t, 2)
	d := newClusterDir(t, n1, n2)
	for args, want := range map[string]string{
		"--renew":                          "--update: is required",
		"--update --forget=n9":             "must name a node",
		"--update --forget=../n1":          "must be a node's ID",
		"--update --forget=n1 --forget=n2": "at least one",
		"--update --forget=n1 " + n1:       "also given an address",
		"--update n1" + n2[2:]:             "share a port",
	} {
		d.unchanged(exitUsage, want, strings.Fields(args)...)
	}
}

func TestUpdateNeedsConsentToDropAnAddressIfNoNodeAnswers(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1), onLoopback(t, 2), onLoopback(t, 3), onLoopback(t, 4))
	d.edit("n2/highwater.env", `HTTP_ADDR=[^:]+`, "HTTP_ADDR=0.0.0.0")
	must(t, os.RemoveAll(d.path("n4")))
	d.unchanged(exitUsage, "no node answers", "--update", "--forget=n4")
	port := testkit.FreePort(t)
	api, peer := fmt.Sprint(port), fmt.Sprint(port+1)
	d.update("after each: n2\n", "--yes", "--forget=n3", "--forget=n4", "n2=127.0.7.9:"+api)
	d.wantText("n2/highwater.env", "HTTP_ADDR=0.0.0.0:"+api+"\n", "CLUSTER_ADDR=127.0.7.9:"+peer+"\n")
	d.wantText("n1/highwater.env", ",n2=127.0.7.9:"+peer+"\n", ",https://127.0.7.9:"+api+"\n")
	d.wantText("operator.env", ",https://127.0.7.9:"+api+"\n")
	d.wantText(".forgotten/n3/1/highwater.env", "NODE_ID=n3")
	wantHosts(t, d.dir, "n2", "127.0.7.9")
}

func TestUpdateKeepsAMajorityOfTheMembersListed(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1), onLoopback(t, 2), onLoopback(t, 3))
	with := func(settings, args string) *exec.Cmd {
		return exec.Command("sh", "-ac", `. "$1"; exec "$0" `+args, command(t), d.path(settings))
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		testkit.Start(t, with(id+"/highwater.env", "serve --data-dir "+t.TempDir()))
	}
	testkit.Run(t, with("operator.env", "health --cluster --wait 1m"))
	d.update("HIGHWATER_FORMED")
	d.unchanged(exitDone, "is up to date", "--update")
	d.unchanged(exitFailed, "leaves 1 of 3", "--update", "--yes", "--forget=n1", "--forget=n2", onLoopback(t, 4), onLoopback(t, 5))
	d.unchanged(exitFailed, "leaves 1 of 3", "--update", "--yes", onLoopback(t, 1), onLoopback(t, 2))
	d.edit("operator.env", `\z`, "export HIGHWATER_TLS_CA="+newClusterDir(t, onLoopback(t, 1)).path("certs/ca.crt"))
	d.unchanged(exitFailed, "--renew", "--update", "--yes", "--forget=n1,n2,n3", onLoopback(t, 4))
	d.edit("operator.env", `.+\z`, "")
	d.init(exitDone, "n3 is still a member", "--update", "--forget=n3")
	d.unchanged(exitFailed, "n3 is a member, but was not in the directory", "--update", "--forget=n3", "--json")

	// An interrupted rotation can leave the key that the nodes accept in any one file.
	holders := []string{"operator.env", "n1/highwater.env", "n2/highwater.env", ".forgotten/n3/1/highwater.env"}
	for _, name := range holders {
		d.edit(name, `hwk_`, "hwk_unknown")
	}
	for _, name := range holders {
		d.edit(name, `hwk_unknown`, "hwk_")
		d.unchanged(exitFailed, "leaves 1 of 3", "--update", "--yes", "--forget=n2")
		d.edit(name, `hwk_`, "hwk_unknown")
	}
	d.unchanged(exitFailed, "first run --update without", "--update", "--yes", "--forget=n2")
}

func TestUpdateDropsAnUnrelatedServerOnlyOnceItIsNoEndpoint(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t, "waits for a node to reload its files")
	unrelated := httptest.NewTLSServer(http.NotFoundHandler())
	defer unrelated.Close()
	d, moved := newClusterDir(t, "n1="+unrelated.Listener.Addr().String()), onLoopback(t, 1)
	d.unchanged(exitFailed, "delete its URL", "--update", "--yes", moved)
	must(t, os.Remove(d.path("operator.env")))
	d.unchanged(exitFailed, "a server runs", "--update", "--yes", moved)
	d.init(exitFailed, "a certificate from another CA", "--update")
	d.edit("operator.env", `https://.*`, "")
	d.unchanged(exitUsage, "no node answers", "--update", moved)
	d.update("no node answers", "--yes", moved)
}

func TestUpdateWarnsThatAMissingCertificateLosesItsNames(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1), "--name=all.localhost")
	must(t, os.Remove(d.path("n1/n1.crt")))
	d.init(exitDone, "n1.crt was missing, so the new one is only for 127.0.7.1;", "--update", "--renew")
	if printed := d.update("", "--name=all.localhost", onLoopback(t, 2)); strings.Contains(printed, "warning") {
		t.Errorf("adding a name and a node printed a warning, want none:\n%s", printed)
	}
}

func TestUpdateWarnsOfTheOperatorsCAAfterAMove(t *testing.T) {
	t.Parallel()
	d := clusterDir{t, filepath.Join(t.TempDir(), "other")}
	must(t, os.Rename(newClusterDir(t, onLoopback(t, 1)).dir, d.dir))
	d.unchanged(exitDone, "does not exist; set it to "+d.path("certs/ca.crt"), "--update")
	d.edit("operator.env", `TLS_CA=.*`, "TLS_CA=~/other/certs/ca.crt")
	if printed := d.update(""); strings.Contains(printed, "warning") {
		t.Errorf("for a path that the shell expands, the update printed a warning, want none:\n%s", printed)
	}
}
