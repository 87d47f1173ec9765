// Package member defines node identities, member lists and the rules for their addresses.
package member

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// MaxNodeID is the length limit of a node ID, in bytes.
const MaxNodeID = 64

// Identity says who a node is. The instance ID is generated with the data directory, so a node with a
// replaced disk is a new instance under the old name and cannot vote or append as the old one. Its JSON form is stored.
type Identity struct {
	NodeID    string `json:"node_id,omitempty"`
	Instance  string `json:"instance"`             // 128 random bits in hex
	ClusterID string `json:"cluster_id,omitempty"` // empty before bootstrap
	// Initial is the cluster's first configuration, sorted. It is empty on a node that joined later.
	Initial List `json:"initial,omitempty"`
	// Bootstrapped is set once the log has entries. From then on, the node refuses to start without them.
	Bootstrapped bool `json:"bootstrapped"`
	// Refused is the reason why the node must not form a new cluster. It may still join one.
	Refused string `json:"refused,omitempty"`
	// Replaces lists the clusters that this node's cluster was recovered from. Their nodes are told to exit.
	Replaces []string `json:"replaces,omitempty"`
}

// ServerID returns the node's name in Raft.
func (i Identity) ServerID() raft.ServerID { return ServerID(i.NodeID, i.Instance) }

// Joined reports whether the node was added to a running cluster.
func (i Identity) Joined() bool { return i.ClusterID != "" && len(i.Initial) == 0 }

// ServerID returns a node's name in Raft, "NODE.INSTANCE".
func ServerID(nodeID, instance string) raft.ServerID {
	return raft.ServerID(nodeID + "." + instance)
}

// Split is the inverse of ServerID. Both results are empty if id is malformed.
func Split(id raft.ServerID) (nodeID, instance string) {
	nodeID, instance, ok := strings.Cut(string(id), ".")
	if !ok || !ValidNodeID(nodeID) || !ValidInstance(instance) {
		return "", ""
	}
	return nodeID, instance
}

// NodeID returns the node ID in id, or "" if id is malformed.
func NodeID(id raft.ServerID) string {
	nodeID, _ := Split(id)
	return nodeID
}

// CheckNodeID returns an error that names flag if id is not a valid node ID.
func CheckNodeID(flag, id string) error {
	if !ValidNodeID(id) {
		return fmt.Errorf("%s: a node ID is 1 to %d letters, digits, '-' or '_', not %q", flag, MaxNodeID, id)
	}
	return nil
}

// ValidNodeID reports whether id is 1 to MaxNodeID letters, digits, '-' or '_'.
func ValidNodeID(id string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	return id != "" && len(id) <= MaxNodeID && strings.Trim(id, allowed) == ""
}

// ValidInstance reports whether s is 32 lowercase hexadecimal digits.
func ValidInstance(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == 16 && s == strings.ToLower(s)
}

// NewInstance generates a random instance ID.
func NewInstance() string {
	var b [16]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// maxInitial is the most nodes in --initial-cluster. It keeps that list small enough for a handshake.
const maxInitial = 31

// Member is one node of a cluster. Its JSON form is stored on disk and sent between nodes.
type Member struct {
	ID          string `json:"id"`
	Instance    string `json:"instance,omitempty"` // empty while unknown
	ClusterAddr string `json:"cluster_addr"`       // advertised host:port
	Voter       bool   `json:"-"`
}

// ServerID returns the member's name in Raft.
func (m Member) ServerID() raft.ServerID { return ServerID(m.ID, m.Instance) }

// List is a list of members.
type List []Member

// Configuration is a committed member list and its log index.
type Configuration struct {
	Members List
	Index   uint64
}

// FromRaft converts a Raft configuration.
func FromRaft(c raft.Configuration) List {
	members := make(List, 0, len(c.Servers))
	for _, s := range c.Servers {
		id, instance := Split(s.ID)
		members = append(members, Member{id, instance, string(s.Address), s.Suffrage == raft.Voter})
	}
	return members
}

// Of returns the latest configuration in the log of r, or nil if r is nil. The configuration may be uncommitted.
func Of(r *raft.Raft) List {
	if r == nil {
		return nil
	}
	return FromRaft(r.GetConfiguration().Configuration())
}

// AsVoters returns the Raft configuration in which all members vote. The order of l does not affect it.
func (l List) AsVoters() raft.Configuration {
	var c raft.Configuration
	for _, m := range l.Sorted() {
		addr := raft.ServerAddress(m.ClusterAddr)
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: m.ServerID(), Address: addr})
	}
	return c
}

// Has reports whether the list contains a server.
func (l List) Has(id raft.ServerID) bool { return l.Get(id) != Member{} }

// Get returns the member with a server ID, or the zero Member.
func (l List) Get(id raft.ServerID) Member {
	for _, m := range l {
		if m.ServerID() == id {
			return m
		}
	}
	return Member{}
}

// Find returns the member with a node ID.
func (l List) Find(nodeID string) (Member, bool) {
	for _, m := range l {
		if m.ID == nodeID {
			return m, true
		}
	}
	return Member{}, false
}

// Without returns a copy that lacks the member with a node ID.
func (l List) Without(nodeID string) List {
	return slices.DeleteFunc(slices.Clone(l), func(m Member) bool { return m.ID == nodeID })
}

// Voters returns a copy that has only the voters.
func (l List) Voters() List {
	return slices.DeleteFunc(slices.Clone(l), func(m Member) bool { return !m.Voter })
}

// Addrs returns the members' cluster addresses.
func (l List) Addrs() (addrs []string) {
	for _, m := range l {
		addrs = append(addrs, m.ClusterAddr)
	}
	return addrs
}

// Sorted returns a copy ordered by node ID.
func (l List) Sorted() List {
	return slices.SortedFunc(slices.Values(l), func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
}

// SameNodes reports whether two lists have the same node IDs and addresses, in any order.
func (l List) SameNodes(other List) bool { return l.String() == other.String() }

// ClusterID returns the ID of the cluster that these members form: a hash of their node and instance IDs.
// Each part is length-prefixed, so different sets never hash the same bytes.
func (l List) ClusterID() string {
	h := sha256.New()
	part := func(s string) {
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(s))))
		io.WriteString(h, s)
	}
	part("highwater cluster 1")
	for _, m := range l.Sorted() {
		part(m.ID)
		part(m.Instance)
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// String returns the sorted list in the syntax of --initial-cluster.
func (l List) String() string {
	var parts []string
	for _, m := range l.Sorted() {
		parts = append(parts, m.ID+"="+m.ClusterAddr)
	}
	return strings.Join(parts, ",")
}

// ParseList parses --initial-cluster, "n1=host:port,n2=host:port". It accepts two nodes with the same address. A node
// that already has data may be started with an outdated list, in which one node's former address now belongs to
// another.
func ParseList(s string) (members List, _ error) {
	for part := range strings.SplitSeq(s, ",") {
		id, addr, ok := strings.Cut(part, "=")
		if !ok {
			return nil, fmt.Errorf("--initial-cluster: %q is not NODE=HOST:PORT", part)
		}
		members = append(members, Member{ID: id, ClusterAddr: addr})
	}
	return members, members.check()
}

func (l List) check() error {
	if len(l) > maxInitial {
		return fmt.Errorf("--initial-cluster: at most %d nodes, not %d", maxInitial, len(l))
	}
	for i, m := range l {
		if err := CheckNodeID("--initial-cluster", m.ID); err != nil {
			return err
		}
		if err := CheckAdvertised("--initial-cluster", m.ClusterAddr, l.Addrs()); err != nil {
			return err
		}
		if _, twice := l[:i].Find(m.ID); twice {
			return fmt.Errorf("--initial-cluster: node %s is listed twice", m.ID)
		}
	}
	return nil
}
