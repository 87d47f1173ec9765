package apply

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// probeTimeout bounds an ssh login at the address of a machine that is said to be lost.
const probeTimeout = 10 * time.Second

// changedHostKey matches OpenSSH's refusal of a machine that is not the one it knows.
var changedHostKey = regexp.MustCompile(`(?i)host key for \S+ has changed|REMOTE HOST IDENTIFICATION HAS CHANGED`)

// listGivenUp notes the machines that are said to be lost, and the machines that nodes move away from. From then on, the
// APIs of the lost machines are not asked.
func (r *Run) listGivenUp() {
	f := &r.facts
	for _, m := range r.allMachines() {
		m.lost = slices.Contains(f.Recovery.Lost, m.id)
		if !m.lost {
			continue
		}
		settings := m.wantSettings
		if slices.Contains(f.leaving, m) {
			settings = settingsOf(r.dir.nodes[m.id])
		}
		f.lost = append(f.lost, lostquorum.GivenUp{
			Node:    m.id,
			API:     cmp.Or(settings["HIGHWATER_HTTP_ADVERTISE"], net.JoinHostPort(m.host, "8400")),
			Cluster: cmp.Or(settings["HIGHWATER_CLUSTER_ADVERTISE"], net.JoinHostPort(m.host, "8401")),
		})
	}
	for _, entry := range r.dir.update.Dropped {
		id, address, _ := strings.Cut(entry, "=")
		old := lostquorum.GivenUp{Node: id, API: cmp.Or(settingsOf(r.dir.nodes[id])["HIGHWATER_HTTP_ADVERTISE"], address), Cluster: address}
		if !slices.Contains(f.lineage.Abandoned, old) {
			f.lineage.Abandoned = append(f.lineage.Abandoned, old)
		}
	}
	f.lineage.Abandoned = slices.DeleteFunc(f.lineage.Abandoned, func(old lostquorum.GivenUp) bool {
		return slices.ContainsFunc(r.allMachines(), func(m *machine) bool { return m.host == old.Host() })
	})
	r.cluster.Nodes = slices.DeleteFunc(slices.Clone(r.cluster.Nodes), func(n nodeapi.Endpoint) bool { return slices.Contains(f.Recovery.Lost, n.ID) })
}

// probeGivenUp checks the addresses of the machines that the user has declared lost, or that nodes have moved away
// from. It returns a message for each address at which a node may still run. If justDialed is set, ssh has just failed
// to reach the lost machines, and is not tried on them again.
func (r *Run) probeGivenUp(ctx context.Context, justDialed bool) []string {
	all := slices.Concat(r.facts.lost, r.facts.lineage.Abandoned)
	reasons := make([]string, len(all))
	var probing sync.WaitGroup
	for i, g := range all {
		logIn := func() (*machine, string) { return r.logIn(ctx, g) }
		if justDialed && i < len(r.facts.lost) {
			m := r.allMachines()[slices.Index(idsOf(r.allMachines()), g.Node)]
			logIn = func() (*machine, string) { return nil, m.failure }
		}
		probing.Go(func() { reasons[i] = r.probe(ctx, g, logIn) })
	}
	probing.Wait()
	return slices.DeleteFunc(reasons, func(reason string) bool { return reason == "" })
}

// probe checks an address that a node is supposed to have left permanently. It returns why the node may still run
// there, or "". Besides the node's ports, it tries an ssh login, because a firewall may hide those ports from the
// operator.
func (r *Run) probe(ctx context.Context, g lostquorum.GivenUp, logIn func() (_ *machine, failure string)) string {
	const problem = "%s is not lost, because %s: shut that machine down permanently"
	const orStranger = ". If it is somebody else's, add --stranger %[1]s"
	sshd := net.JoinHostPort(g.Host(), "22")
	open, isNode := r.cluster.API.Responding(ctx, r.cluster.Access, []string{g.API, g.Cluster, sshd})
	if isNode {
		return fmt.Sprintf(problem, g.Node, g.API+" responds")
	}
	if slices.Contains(r.facts.Recovery.Strangers, g.Node) {
		return ""
	}
	switch found, failure := logIn(); {
	case changedHostKey.MatchString(failure):
		return ""
	case found == nil:
	case found.haveSettings["HIGHWATER_NODE_ID"] == g.Node && (found.hasData || found.holdsLog):
		return fmt.Sprintf(problem+orStranger, g.Node, "ssh finds its data at "+g.Host())
	default:
		open = slices.DeleteFunc(open, func(address string) bool { return address == sshd })
	}
	if len(open) == 0 {
		return ""
	}
	return fmt.Sprintf(problem+orStranger, g.Node, open[0]+" responds")
}

// logIn inspects the machine at an address. It returns nil if ssh fails, or if ssh reaches one of the run's own machines.
// That happens if the ssh command uses the node's ID instead of the host.
func (r *Run) logIn(ctx context.Context, g lostquorum.GivenUp) (_ *machine, failure string) {
	dialing, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	c, err := r.dial(dialing, g.Node, g.Host())
	if err != nil {
		return nil, err.Error()
	}
	defer c.close()
	found := newMachine(g.Node, g.Host(), nil, setup.Files{settingsFile: nil})
	if err := inspect(ctx, c, found); err != nil {
		return nil, err.Error()
	}
	if slices.ContainsFunc(usable(r.facts.machines), func(m *machine) bool { return slices.Equal(m.addresses, found.addresses) }) {
		return nil, ""
	}
	return found, ""
}
