package setup

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/tlserror"
	"github.com/highwater/highwater/lease"
)

// reloadTime is enough for a node to load the auth file and the certificates that it has just been given.
const reloadTime = 1500 * time.Millisecond

// Comparison lists how the running nodes differ from the cluster's configuration directory, which highwater init has
// written. It compares the directory as it was before the update.
type Comparison struct {
	Differences []string
	Unknown     []string // what could not be compared, and why
	Responded   bool     // whether any node returned its status
}

// CompareSettled compares the cluster's configuration directory with the running nodes. If it finds a difference, it
// waits and asks the nodes again, because they may not have reloaded files that a script has just copied. It asks only
// the endpoints that responded the first time.
func CompareSettled(ctx context.Context, u *Update, forget []string, views []survey.View) Comparison {
	first := compareWithNodes(u, forget, views)
	if first.Differences == nil {
		return first
	}
	select {
	case <-time.After(reloadTime):
	case <-ctx.Done():
	}
	responds := func(v survey.View) bool {
		return v.Cluster != nil || survey.IsRefusal(v.Err) || v.FailedOnCertificate()
	}
	var endpoints []string
	for _, v := range views {
		if responds(v) {
			endpoints = append(endpoints, v.Endpoint)
		}
	}
	again, _ := AskNodes(ctx, u.Access, endpoints) // if a node does not respond again, its first response is kept
	for _, v := range again {
		if responds(v) {
			views[slices.Index(u.Access.Endpoints, v.Endpoint)] = v
		}
	}
	return compareWithNodes(u, forget, views)
}

func compareWithNodes(u *Update, forget []string, views []survey.View) (c Comparison) {
	for _, v := range views {
		c.Responded = c.Responded || v.Cluster != nil
		switch {
		case v.Cluster == nil:
			c.judgeFailure(u, forget, v)
		case !slices.Contains(u.Before.KeyDigests, v.Cluster.KeysDigest):
			c.differs("%s has other API keys", v.Cluster.Node)
		}
		c.compareCertificate(u, v)
	}
	current := currentViews(views)
	for _, v := range current {
		c.compareMembers(u.Before.Members, forget, v.Nodes)
	}
	if c.Responded && current == nil {
		c.cannotTell("no node that responds belongs to a cluster yet")
	}
	if c.Responded && u.Before.OtherCA != "" {
		c.differs("they were verified with %s, which differs from this directory's CA", u.Before.OtherCA)
	}
	return c
}

// judgeFailure classifies a failed request to a node. A sign of rotated credentials is recorded as a difference between
// the configuration directory and the nodes. Other failures, such as an expired certificate, can occur even if that
// directory is up to date, so they are recorded as unknown.
func (c *Comparison) judgeFailure(u *Update, forget []string, v survey.View) {
	name, id := v.Endpoint, u.Before.IDs[v.Endpoint]
	if id != "" {
		name = id + " at " + v.Endpoint
	}
	hasKey := slices.ContainsFunc(u.Access.APIKeys, func(key string) bool { return key != "" })
	_, otherCA := errors.AsType[x509.UnknownAuthorityError](v.Err)
	alert, rejectsOurs := tlserror.RejectedCertificate(v.Err).(*net.OpError)
	switch {
	case slices.Contains(forget, id): // a node that --forget names is expected to have stopped
	case hasKey && errors.Is(v.Err, &lease.Error{Code: lease.CodeUnauthenticated}):
		c.differs("%s refuses the directory's API keys", name)
	case otherCA && !slices.Contains(u.Access.Omitted, v.Endpoint):
		c.differs("%s has a certificate from another CA", name)
	case rejectsOurs && u.Access.TLS.Cert != "" && !tlserror.IsExpiry(alert):
		c.differs("%s refuses your client certificate", name)
	default:
		// Trim "no-leader", which the client reports for every failed connection, even if the cluster has a leader.
		c.cannotTell("%s: %s", name, strings.TrimPrefix(errtext.Explain(v.Err), "no-leader: no node responded: "))
	}
}

// compareCertificate records a difference if a running node's certificate is from another CA, or has more host names,
// than its certificate in the configuration directory. Copying that directory's files to the node would lose them. The
// old host of a node that is being moved does not count.
//
// It verifies the issuer instead of relying on the TLS handshake, which may have trusted any CA file that operator.env
// names. It skips load balancers, and nodes whose settings name a certificate that init did not issue.
func (c *Comparison) compareCertificate(u *Update, v survey.View) {
	if v.Certificate == nil {
		return
	}
	for _, m := range u.c.members {
		if m.ID != u.Before.IDs[v.Endpoint] || path.Base(m.settings.get("TLS_CERT")) != m.ID+".crt" {
			continue
		}
		isIssuer := func(ca *x509.Certificate) bool { return v.Certificate.CheckSignatureFrom(ca) == nil }
		if !slices.ContainsFunc(u.Before.CAs, isIssuer) {
			c.differs("%s has a certificate from another CA", m.ID)
		}
		known := m.nextHosts
		if m.cert != nil {
			known = slices.Concat(known, certs.Hosts(m.cert))
		}
		for _, name := range certs.Hosts(v.Certificate) {
			if !slices.Contains(known, name) {
				c.differs("%s has a certificate for %s, which the directory's lacks", m.ID, name)
			}
		}
	}
}

func (c *Comparison) compareMembers(listed map[string]string, forget []string, members []wire.Node) {
	absent := maps.Clone(listed)
	for _, n := range members {
		delete(absent, n.ID)
		if addr, ok := listed[n.ID]; !ok {
			c.differs("%s is a member, but was not in the directory", n.ID)
		} else if !strings.EqualFold(addr, n.ClusterAddr) {
			c.differs("%s is a member at %s, not at %s", n.ID, n.ClusterAddr, addr)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(absent)) {
		switch {
		case slices.Contains(forget, id):
		// A cluster of one or two members may have just been recovered, and its other nodes cannot join until they get
		// their files. So do not count an absent node as a difference, which would warn the user against copying the
		// files.
		case len(members) < 3:
			c.cannotTell("%s is not a member: it has yet to join, as after a recovery, or this directory predates its removal", id)
		default:
			c.differs("%s is in the directory, but is not a member", id)
		}
	}
}

func (c *Comparison) differs(format string, args ...any) {
	c.Differences = appendOnce(c.Differences, fmt.Sprintf(format, args...))
}

func (c *Comparison) cannotTell(format string, args ...any) {
	c.Unknown = appendOnce(c.Unknown, fmt.Sprintf(format, args...))
}

func appendOnce(list []string, text string) []string {
	if slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}
