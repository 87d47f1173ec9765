package apply

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/httpapi/wire"
)

const testLevel = 4

var oldCA, newCA = newTestCA(), newTestCA()

func newTestCA() string {
	pair, err := certs.NewCAPair(30)
	if err != nil {
		panic(err)
	}
	return string(pair.Certificate)
}

func keyLine(name string) string {
	return fmt.Sprintf(`{"name":%q,"sha256":%q,"rights":["lease:*"]}`+"\n", name, sha256Of([]byte(name)))
}

// world builds facts for the tables. Its methods take node IDs separated by spaces.
type world struct{ *facts }

// newWorld returns a healthy cluster that matches its directory. n1 is the leader.
func newWorld() world {
	w := world{&facts{now: time.Now(), lineage: new(lostquorum.Lineage), record: directoryRecord{Revisions: []string{"first"}, Formed: true}}}
	w.cluster = nodeapi.NewState()
	w.cluster.Current = wire.Cluster{ClusterID: "c", Leader: "n1", FeatureLevel: testLevel}
	w.add("n1 n2 n3")
	w.cas = casOf(w.node("n1").want)
	return w
}

// parse reads the files again, because the tables edit them in place.
func (w world) parse() {
	for _, m := range slices.Concat(w.machines, w.leaving) {
		m.setHave(m.have)
		m.setWant(m.want)
	}
}

func (w world) decide() plan {
	w.parse()
	return decide(w.facts)
}

// add adds healthy members.
func (w world) add(ids string) {
	for id := range strings.FieldsSeq(ids) {
		host := "10.0.0." + id[1:]
		settings := fmt.Sprintf("HIGHWATER_NODE_ID=%s\nHIGHWATER_CLUSTER_ADDR=%s:8401\nHIGHWATER_CLUSTER_ADVERTISE=%[2]s:8401\n"+
			"HIGHWATER_INITIAL_CLUSTER=n1=a,n2=b,n3=c\nHIGHWATER_API_KEY=hwk_secret\n", id, host)
		files := setup.Files{
			settingsFile: []byte(settings), authFile: []byte(keyLine("join") + keyLine("app")), caFile: []byte(oldCA),
			id + ".crt": []byte("certificate"), id + ".key": []byte("key"),
		}
		w.machines = append(w.machines, &machine{
			id: id, host: host, before: files, want: maps.Clone(files), have: maps.Clone(files),
			addresses: []netip.Addr{netip.MustParseAddr(host)}, record: &machineRecord{Revision: "first", Files: checksumsOf(files)},
			hasData: true, installed: true, binary: "/usr/bin/highwater", enabled: true, running: settingsOf(files),
			installedLevel: testLevel, runningLevel: testLevel, check: checkResult{level: testLevel, environment: settingsOf(files)},
		})
		w.cluster.Current.Nodes = append(w.cluster.Current.Nodes, wire.Node{ID: id, Role: wire.RoleFollower, Healthy: true})
		w.cluster.Views[id] = wire.Cluster{ClusterID: "c", Node: id}
	}
}

func (w world) node(id string) *machine {
	all := slices.Concat(w.machines, w.leaving)
	return all[slices.Index(idsOf(all), id)]
}

func (w world) each(ids string, change func(*machine)) {
	for id := range strings.FieldsSeq(ids) {
		change(w.node(id))
	}
}

// write changes a file in the directory, as the update does.
func (w world) write(ids, name, content string) {
	w.each(ids, func(m *machine) { m.want[name] = []byte(content) })
}

// set adds a setting in the directory, as the user does.
func (w world) set(ids, line string) {
	w.each(ids, func(m *machine) {
		m.want[settingsFile] = []byte(string(m.want[settingsFile]) + line + "\n")
		m.before[settingsFile], m.check.environment = m.want[settingsFile], settingsOf(m.want)
	})
}

// edit adds a setting on the machines.
func (w world) edit(ids, line string) {
	w.each(ids, func(m *machine) { m.have[settingsFile] = []byte(string(m.have[settingsFile]) + line + "\n") })
}

// copied gives the machines the directory's files, as an earlier run has.
func (w world) copied(ids string) {
	w.each(ids, func(m *machine) {
		m.have, m.before, m.record.Files = maps.Clone(m.want), maps.Clone(m.want), checksumsOf(m.want)
	})
}

func (w world) revokeApp() { w.write(strings.Join(idsOf(w.machines), " "), authFile, keyLine("join")) }

// silence makes members unhealthy.
func (w world) silence(ids string) {
	for id := range strings.FieldsSeq(ids) {
		delete(w.cluster.Views, id)
		for i, n := range w.cluster.Current.Nodes {
			w.cluster.Current.Nodes[i].Healthy = n.Healthy && n.ID != id
		}
	}
	if len(w.cluster.Views) == 0 {
		w.cluster = nodeapi.NewState()
	}
}

func (w world) stop(ids string) {
	w.each(ids, func(m *machine) { m.running = nil })
	w.silence(ids)
}

func (w world) crash(ids string) {
	w.stop(ids)
	w.each(ids, func(m *machine) { m.crashing = true })
}

func (w world) halt(ids string) {
	w.each(ids, func(m *machine) { *m = machine{id: m.id, before: m.before, want: m.want, failure: "no route"} })
	w.silence(ids)
}

// wipe leaves only the package.
func (w world) wipe(ids string) {
	w.stop(ids)
	w.each(ids, func(m *machine) { m.have, m.record, m.hasData, m.enabled = setup.Files{}, nil, false, false })
}

func (w world) firstDay() {
	w.wipe("n1 n2 n3")
	w.record = directoryRecord{}
}

func (w world) expel(ids string) {
	w.silence(ids)
	w.cluster.Current.Nodes = slices.DeleteFunc(w.cluster.Current.Nodes, func(n wire.Node) bool {
		return slices.Contains(strings.Fields(ids), n.ID)
	})
}

func (w world) addBlank(ids string) {
	w.add(ids)
	w.wipe(ids)
	w.expel(ids)
}

// remove is --remove.
func (w world) remove(ids string) {
	w.each(ids, func(m *machine) {
		w.machines = slices.DeleteFunc(w.machines, func(other *machine) bool { return other == m })
		w.Remove, w.leaving = append(w.Remove, m.id), append(w.leaving, m)
	})
}

// offer is --package, with a binary that differs from the installed one.
func (w world) offer(level int) {
	w.Package = "highwater.deb"
	for _, m := range w.machines {
		m.check.installs, m.check.level = true, level
	}
}

// upgraded makes nodes have and run a binary of the next feature level.
func (w world) upgraded(ids string) {
	w.each(ids, func(m *machine) {
		m.installedLevel, m.runningLevel, m.check.level, m.check.installs = testLevel+1, testLevel+1, testLevel+1, false
	})
}

// unpacked installs that binary behind the running process, as apt does.
func (w world) unpacked(ids string) {
	w.upgraded(ids)
	w.each(ids, func(m *machine) { m.runningLevel, m.stale = testLevel, true })
}

// adopt removes both records.
func (w world) adopt() {
	w.record = directoryRecord{Adopted: map[string]checksums{}}
	for _, m := range w.machines {
		m.record, w.record.Adopted[m.id] = nil, checksumsOf(m.before)
	}
}
