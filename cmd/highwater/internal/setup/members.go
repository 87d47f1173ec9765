package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// entry is an element of HIGHWATER_INITIAL_CLUSTER.
type entry struct{ id, addr string }

func (e entry) String() string { return e.id + "=" + e.addr }

// url returns the URL of the node's API, assuming that the user has not changed the node's ports.
func (e entry) url() string {
	host, port, _ := net.SplitHostPort(e.addr)
	number, _ := strconv.Atoi(port)
	return Node{Host: host, Port: number - 1}.URL()
}

func formatList(list []entry) string {
	var parts []string
	for _, e := range list {
		parts = append(parts, e.String())
	}
	return strings.Join(parts, ",")
}

func (m *member) listed() (list []entry) {
	for part := range strings.SplitSeq(m.settings.get("INITIAL_CLUSTER"), ",") {
		if id, addr, ok := strings.Cut(part, "="); ok {
			list = append(list, entry{textfile.CleanSetting(id), textfile.CleanSetting(addr)})
		}
	}
	return list
}

// listed returns the entries of all members' HIGHWATER_INITIAL_CLUSTER. If those lists disagree, the result can have
// several entries for one ID.
func (c *configuration) listed() (list []entry) {
	for _, m := range c.members {
		list = union(list, m.listed()...)
	}
	return list
}

// memberList returns the entries for a new HIGHWATER_INITIAL_CLUSTER: every node that an existing value of that setting
// names or that has a directory, except the IDs in without. Each has its current address, and the existing order is
// kept.
func (c *configuration) memberList(without []string) (list []entry) {
	all := c.listed()
	for _, m := range c.members {
		all = append(all, entry{id: m.ID})
	}
	seen := slices.Clone(without)
	for _, e := range all {
		if m := c.member(e.id); m != nil {
			e.addr = m.peerAddr()
		}
		if !slices.Contains(seen, e.id) {
			list, seen = append(list, e), append(seen, e.id)
		}
	}
	return list
}

// urls returns the members' API URLs, in the order of memberList.
func (c *configuration) urls() (urls []string) {
	for _, e := range c.memberList(nil) {
		if m := c.member(e.id); m != nil {
			urls = append(urls, m.URL())
		}
	}
	return urls
}

// Lists reports whether the updated settings name the node id at clusterAddr.
func (u *Update) Lists(id, clusterAddr string) bool {
	m := u.c.member(id)
	return m != nil && strings.EqualFold(m.peerAddr(), clusterAddr)
}

// missingHint is the hint for a node that is in the member list, but whose directory is missing. The hint names the
// command that takes --forget, because highwater apply shows it too, and apply has no such flag.
const missingHint = "restore the directory from a backup, write it again with %s=HOST, " +
	"or, if the node was removed from the cluster, add --forget %[1]s to highwater init --update"

// whyAbsent returns the error for a listed node whose settings were not found.
func (c *configuration) whyAbsent(e entry) error {
	path := c.path(e.id, SettingsFile)
	if _, err := os.Lstat(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return hint.With(fmt.Errorf("cannot read the directory of %s: %w", e.id, err),
			"check its owner and mode; a new node's directory is private to the user who added it")
	}
	return hint.With(fmt.Errorf("%s is missing, but the member list names %s", path, e), missingHint, e.id)
}

// planMembers adds, moves and forgets nodes, and makes each node's HIGHWATER_INITIAL_CLUSTER name all remaining nodes.
func (u *Update) planMembers(r Request) error {
	c := u.c
	before, nodeURLs := union(c.listed(), c.memberList(nil)...), c.urls()
	unknown, err := u.forget(r, before)
	if err != nil {
		return err
	}
	if err := c.place(r.Nodes); err != nil {
		return err
	}
	after := c.memberList(r.Forget)
	for _, e := range before {
		if c.member(e.id) == nil && !slices.Contains(r.Forget, e.id) {
			return c.whyAbsent(e)
		}
		if !slices.Contains(after, e) {
			u.Dropped, nodeURLs = append(u.Dropped, e.String()), append(nodeURLs, e.url())
		}
	}
	if len(c.members) == 0 {
		return lease.BadRequest("--forget", "must leave at least one node")
	}
	if err := u.planURLs(r, nodeURLs, unknown); err != nil {
		return err
	}
	for _, m := range c.members {
		// An existing node needs a restart if it has moved, or if its old HIGHWATER_INITIAL_CLUSTER lacks a majority of
		// the new members. With such an outdated list, the node warns of a risk of split brain until it is restarted.
		remaining := slices.DeleteFunc(m.listed(), func(e entry) bool { return c.member(e.id) == nil })
		if m.isNew {
			u.Added = append(u.Added, m.ID)
		} else if m.moved || len(remaining) < quorum.Of(len(after)) {
			u.Restart = append(u.Restart, m.ID)
		}
		m.settings.set("INITIAL_CLUSTER", formatList(after))
		if r.Formed {
			m.settings.set(formed, "true")
		}
		u.Nodes = append(u.Nodes, m.Written)
	}
	return nil
}

// forget removes the nodes of --forget from the configuration. It returns the IDs that the directory neither lists nor
// has forgotten earlier, which may be typos.
func (u *Update) forget(r Request, known []entry) (unknown []string, _ error) {
	for _, id := range union(nil, r.Forget...) {
		if err := cluster.CheckNodeID("--forget", id); err != nil {
			return nil, lease.BadRequest("--forget", "must be a node's ID, such as n1, not %q", id)
		}
		if slices.ContainsFunc(r.Nodes, func(n Node) bool { return strings.EqualFold(n.ID, id) }) {
			return nil, lease.BadRequest("--forget", "must not name %s, which is also given an address", id)
		}
		if !slices.ContainsFunc(known, func(e entry) bool { return e.id == id }) && !exists(u.c.path(forgottenDir, id)) {
			unknown = append(unknown, id)
		}
		u.forgotten = append(u.forgotten, id)
		if u.c.member(id) != nil {
			u.Changes = append(u.Changes, Change{u.c.path(id), "moved into " + u.c.path(forgottenDir, id)})
		}
		u.c.members = slices.DeleteFunc(u.c.members, func(m *member) bool { return m.ID == id })
	}
	return unknown, nil
}

// place gives each of the given nodes its address: it moves a node that exists, and adds any other.
func (c *configuration) place(given []Node) error {
	for i, n := range given {
		if err := n.checkConflicts(given[:i]); err != nil {
			return err
		}
		if m := c.member(n.ID); m != nil && m.Node != n {
			m.move(n)
		}
	}
	for _, n := range given {
		if c.member(n.ID) == nil {
			c.add(n, given)
		}
	}
	for i, m := range c.members {
		if err := m.checkConflicts(c.nodes()[:i]); err != nil {
			return err
		}
		for _, other := range c.members[:i] {
			if m.Host == other.Host && !m.InPlace && !other.InPlace {
				return lease.BadRequest(m.String(), "must not share a machine with %s, because both use %s", other, InstallDir)
			}
		}
	}
	return nil
}
