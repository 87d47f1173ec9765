package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestUpdateWarnsOfAnOldCopyAboveTheCopyCommand(t *testing.T) {
	t.Parallel()
	binary := command(t)
	d, old := newClusterDir(t, onLoopback(t, 1)), clusterDir{t, t.TempDir()}
	with := func(settings, args string) *exec.Cmd {
		return exec.Command("sh", "-ac", `eval "$1"; exec "$0" `+args, binary,
			strings.ReplaceAll(d.read(settings), setup.InstallDir, d.path("n1")))
	}
	must(t, os.CopyFS(old.dir, os.DirFS(d.dir)))
	testkit.Start(t, with("n1/highwater.env", "serve --audit-log=- --data-dir "+t.TempDir()))
	testkit.Run(t, with("operator.env", "health --wait 1m"))

	d.addKey("newer")
	if printed := d.init(exitDone, "added newer", "--update"); strings.Contains(printed, "warning") {
		t.Errorf("adding a key to the current directory printed a warning, want none:\n%s", printed)
	}
	testkit.Until(t, "the node has the newer key", func() bool {
		return strings.Contains(d.unchanged(exitDone, "", "--update"), "is up to date")
	})
	u, err := setup.Plan(d.dir, setup.Request{})
	must(t, err)
	beforeReload := survey.View{Destination: survey.Destination{Endpoint: u.Access.Endpoints[0]}, Cluster: &wire.Cluster{KeysDigest: "old"}}
	if got := compareSettled(t.Context(), u, nil, []survey.View{beforeReload}); got.differences != nil {
		t.Errorf("compareSettled found %q, want no difference once the node has reloaded its keys", got.differences)
	}

	old.addKey("other")
	want := regexp.MustCompile(`warning: .*\n  n1 has other API keys\n.*not been copied.*outdated.*\n.*\n\nCopy .*\n  scp `)
	if printed := old.init(exitDone, "added other", "--update"); !want.MatchString(printed) {
		t.Errorf("the old copy's update printed\n%s\nwant a match of %s", printed, want)
	}
	old.unchanged(exitDone, "Nothing changed in", "--update")
}

func TestUpdateSaysThatItCouldNotCompare(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1))
	printed := d.unchanged(exitDone, "could not compare any node", "--update")
	if found := regexp.MustCompile(`warning|up to date|no-leader`).FindString(printed); found != "" {
		t.Errorf("before the first start, the update printed\n%s\nwant no %q", printed, found)
	}
	d.unchanged(exitDone, `"not_compared":["n1 at `, "--update", "--json")
	d.edit("operator.env", `\z`, "export HIGHWATER_TLS_CERT=missing\n")
	d.unchanged(exitDone, "HIGHWATER_TLS_KEY: is missing", "--update")
}

func TestComparisonWarnsOnlyOfSignsOfAnotherDirectory(t *testing.T) {
	t.Parallel()
	u := &setup.Update{Before: setup.Baseline{
		Members: map[string]string{"n1": "a", "n2": "b", "n3": "c", "n4": "d"}, IDs: map[string]string{"url": "n1"}, KeyDigests: []string{"same"},
	}}
	u.Access.APIKeys, u.Access.TLS.Cert = []string{"key"}, "client.crt"
	seen := func(digest string, addrs ...string) survey.View {
		c := &wire.Cluster{ClusterID: "c", Node: "n1", KeysDigest: digest}
		for i, addr := range addrs {
			c.Nodes = append(c.Nodes, wire.Node{ID: fmt.Sprint("n", i+1), ClusterAddr: addr})
		}
		return survey.View{Cluster: c}
	}
	untrusted := func(err error) survey.View { return survey.View{Err: &tls.CertificateVerificationError{Err: err}} }
	alert := func(text string) survey.View {
		return survey.View{Err: &net.OpError{Op: "remote error", Err: errors.New(text)}}
	}
	for name, c := range map[string]struct {
		view                     survey.View
		forget, differs, unknown string
	}{
		"equal":            {view: seen("same", "A", "b", "c", "d")},
		"grown":            {view: seen("same", "a", "b", "c", "d", "e"), differs: "n5 is a member"},
		"moved":            {view: seen("same", "a", "b", "c", "x"), differs: "n4 is a member at x"},
		"shrunk":           {view: seen("same", "a", "b", "c"), differs: "n4 is in the directory"},
		"forgetting":       {view: seen("same", "a", "b", "c"), forget: "n4"},
		"recovered":        {view: seen("same", "a"), unknown: "n2 is not a member"},
		"not formed":       {view: seen("other"), differs: "n1 has other API keys", unknown: "a cluster yet"},
		"older release":    {view: seen("", "a", "b", "c", "d"), unknown: "older than v0.10.0"},
		"keys rotated":     {view: survey.View{Err: &lease.Error{Code: lease.CodeUnauthenticated}}, differs: "n1 at url refuses"},
		"CA rotated":       {view: untrusted(x509.UnknownAuthorityError{}), differs: "another CA"},
		"node expired":     {view: untrusted(x509.CertificateInvalidError{Reason: x509.Expired}), unknown: "expired"},
		"client untrusted": {view: alert("tls: unknown certificate authority"), differs: "client certificate"},
		"client expired":   {view: alert("tls: expired certificate"), unknown: "expired"},
	} {
		c.view.Endpoint = "url"
		got := compareWithNodes(u, strings.Fields(c.forget), []survey.View{c.view})
		has := func(list []string, want string) bool {
			return (list == nil) == (want == "") && strings.Contains(strings.Join(list, "\n"), want)
		}
		if !has(got.differences, c.differs) || !has(got.unknown, c.unknown) {
			t.Errorf("%s: differences %q and unknowns %q, want %q and %q", name, got.differences, got.unknown, c.differs, c.unknown)
		}
	}
}
