package setup

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

func TestComparisonWarnsOnlyOfSignsOfAnotherDirectory(t *testing.T) {
	t.Parallel()
	u := &Update{Before: Baseline{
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
		if !has(got.Differences, c.differs) || !has(got.Unknown, c.unknown) {
			t.Errorf("%s: differences %q and unknowns %q, want %q and %q", name, got.Differences, got.Unknown, c.differs, c.unknown)
		}
	}
}
