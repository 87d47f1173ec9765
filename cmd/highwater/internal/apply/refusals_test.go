package apply

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/httpapi/wire"
)

const all = "n1 n2 n3"

// renew gives nodes certificates from the first of these CAs.
func (w world) renew(cas string) {
	w.write(all, caFile, cas)
	w.each(all, func(m *machine) { m.want[m.id+".crt"] = []byte("renewed") })
}

func (w world) trustBoth() {
	w.write(all, caFile, oldCA+newCA)
	w.copied(all)
}

func TestRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		change func(world)
		want   string
	}{
		"another node's machine": {func(w world) { w.node("n2").have = w.node("n3").have }, "n2: ssh leads to the machine of n3"},
		"another cluster's machine": {func(w world) {
			w.Overwrite = []string{"n2"}
			w.node("n2").have[caFile], w.node("n2").record = []byte(newCA), nil
		}, "n2: the machine has another CA"},
		"a blank machine at another address": {func(w world) {
			w.addBlank("n4")
			w.node("n4").addresses = []netip.Addr{netip.MustParseAddr("10.0.0.5")}
		}, "n4: ssh leads to a machine that does not have the address 10.0.0.4"},
		"a blank machine for a node that responds": {func(w world) { w.node("n2").have = nil }, "n2: the node responds"},
		"a node that still runs elsewhere": {func(w world) {
			w.wipe("n2")
			w.Replace, w.cluster.Current.Nodes[1].Healthy = []string{"n2"}, true
		}, "n2: it still runs on another machine"},
		"removing another node's machine": {func(w world) {
			w.remove("n3")
			w.node("n3").have = w.node("n2").have
		}, "n3: ssh leads to the machine of another node or cluster"},
		"removing another cluster's machine": {func(w world) {
			w.remove("n3")
			w.node("n3").have[caFile], w.node("n3").record = []byte(newCA), nil
		}, "n3: ssh leads to the machine of another node or cluster"},
		"split brain": {func(w world) { w.cluster.Views["n3"] = wire.Cluster{ClusterID: "other"} }, "different clusters"},

		"an edit on a machine": {func(w world) { w.edit("n2", "HIGHWATER_PPROF=true") }, "n2: highwater.env (HIGHWATER_PPROF): edited on the machine"},
		"a deleted file":       {func(w world) { delete(w.node("n2").have, "n2.key") }, "n2: n2.key: edited on the machine"},
		"an edit before the adoption": {func(w world) {
			w.adopt()
			w.node("n2").have[authFile] = []byte(keyLine("join"))
		}, "n2: keys (+app): not from this directory"},
		"an outdated directory": {func(w world) {
			w.edit("n3", "HIGHWATER_PPROF=true")
			w.node("n3").record = &machineRecord{Revision: "later", Files: checksumsOf(w.node("n3").have)}
		}, "OUTDATED"},
		"an old auth file": {func(w world) {
			old := w.node("n1").want[authFile]
			w.revokeApp()
			w.node("n1").record.Revoked = w.decide().revoked
			w.copied(all)
			w.write(all, authFile, string(old))
		}, "n1: the revoked API key of app would work again"},
		"a newer record": {func(w world) { w.node("n1").newerRecord = true }, "newer release"},

		"no package":                        {func(w world) { w.node("n2").installed = false }, "n2: Highwater is not installed"},
		"a binary that hides it":            {func(w world) { w.offer(testLevel); w.node("n2").binary = "/usr/local/bin/highwater" }, "take precedence"},
		"a unit that runs another":          {func(w world) { w.offer(testLevel); w.node("n2").unitBinary = "/opt/highwater" }, "n2: its unit runs /opt/highwater"},
		"a removal without enough machines": {func(w world) { w.halt("n2"); w.remove("n3") }, "n2 cannot be used, so it keeps its old API keys and settings: no route"},
		"a binary below the level":          {func(w world) { w.offer(testLevel - 1) }, "does not support the cluster's feature level, 4"},
		"a binary below the level of a stopped cluster": {func(w world) {
			w.stop(all)
			w.record.FeatureLevel = testLevel
			w.offer(testLevel - 1)
		}, "does not support the cluster's feature level, 4"},
		"an invalid setting":   {func(w world) { w.set("n3", "HIGHWATER_PPROF=x"); w.node("n3").check.failure = "bad" }, "n3: bad"},
		"one on a new machine": {func(w world) { w.addBlank("n4"); w.node("n4").check.failure = "bad" }, "n4: bad"},
		"a misspelt setting":   {func(w world) { w.set("n3", "HIGHWATER_X=1"); w.node("n3").check.unknown = []string{"HIGHWATER_X"} }, "n3: unknown setting HIGHWATER_X"},
		"a line for a shell": {func(w world) {
			w.set("n3", "export HIGHWATER_PPROF=true")
			w.node("n3").check.environment = w.node("n3").running
		}, "n3: systemd ignores the line of HIGHWATER_PPROF"},
		"a space for =":                   {func(w world) { w.set("n3", "HIGHWATER_PPROF true") }, "n3: systemd ignores the line of HIGHWATER_PPROF:"},
		"a colon for =":                   {func(w world) { w.set("n3", "HIGHWATER_PPROF: true") }, "n3: systemd ignores the line of HIGHWATER_PPROF:"},
		"only a name":                     {func(w world) { w.set("n3", "HIGHWATER_PPROF") }, "n3: systemd ignores the line of HIGHWATER_PPROF:"},
		"a dash in a name":                {func(w world) { w.set("n3", "HIGHWATER_LOG-LEVEL=warn") }, "n3: systemd ignores the line of HIGHWATER_LOG:"},
		"a removal that leaves no quorum": {func(w world) { w.stop("n2"); w.remove("n3") }, "n3 cannot be removed, because no quorum"},
		"an auth file that fails everywhere": {func(w world) {
			w.write("n1 n2 n3", authFile, keyLine("join"))
			w.each("n1 n2 n3", func(m *machine) { m.check.failure = "bad" })
		}, "n3: bad"},
		"a pause in the directory":    {func(w world) { w.set("n3", "HIGHWATER_PAUSED=true") }, "n3: delete HIGHWATER_PAUSED"},
		"another data directory":      {func(w world) { w.set("n3", "HIGHWATER_DATA_DIR=/srv") }, "n3: HIGHWATER_DATA_DIR differs"},
		"another log store":           {func(w world) { w.set("n3", "HIGHWATER_LOG_STORE=bolt") }, "n3: HIGHWATER_LOG_STORE differs"},
		"one that was copied by hand": {func(w world) { w.set("n3", "HIGHWATER_DATA_DIR=/srv"); w.copied("n3") }, "n3: HIGHWATER_DATA_DIR differs"},
		"replacing a node with data": {func(w world) {
			w.stop("n2")
			w.Replace = []string{"n2"}
		}, "n2: it has data, which apply never moves"},

		"removing the last old node": {func(w world) { w.upgraded("n1 n2"); w.remove("n3") }, "add --raise-feature-level"},
		"removing a dead node":       {func(w world) { w.upgraded("n1 n2"); w.halt("n3"); w.remove("n3") }, "add --raise-feature-level"},
		"removing it during a rollback": {func(w world) {
			w.upgraded("n1 n2")
			w.halt("n3")
			w.remove("n3")
			w.offer(testLevel)
		}, "add --raise-feature-level"},
		"replacing the last old node without a package": {func(w world) {
			w.upgraded("n1 n2")
			w.wipe("n3")
			w.Replace, w.RaiseFeatureLevel = []string{"n3"}, true
		}, "n3 could not join"},
		"adding an old node in place of the last one": {func(w world) {
			w.upgraded("n1 n2")
			w.halt("n3")
			w.remove("n3")
			w.addBlank("n4")
			w.RaiseFeatureLevel = true
		}, "n4 could not join"},
		"removing during a recovery": {func(w world) { w.edit("n1", "HIGHWATER_PAUSED=true"); w.remove("n3") }, "n3 cannot be removed"},

		"a new cluster after a wipe": {func(w world) { w.wipe(all); w.NewCluster = true }, "only for the first day"},
		"a new cluster beside data": {func(w world) {
			w.firstDay()
			w.NewCluster, w.node("n3").hasData = true, true
		}, "only for the first day"},
		"a new cluster on machines that were used": {func(w world) {
			w.adopt()
			w.stop(all)
			w.each(all, func(m *machine) { m.hasData = false })
			w.NewCluster = true
		}, "only for the first day"},
		"a new cluster without a machine": {func(w world) { w.firstDay(); w.halt("n3"); w.NewCluster = true }, "needs every machine"},

		"a CA that signs before it is trusted": {func(w world) { w.renew(newCA + oldCA) }, "a step of the CA's rotation has not reached"},
		"signing without a machine":            {func(w world) { w.trustBoth(); w.renew(newCA + oldCA); w.halt("n3") }, "but n3 cannot be used: no route"},
		"finishing before the machines sign":   {func(w world) { w.trustBoth(); w.renew(newCA) }, "a step of the CA's rotation has not reached"},
		"finishing without a machine": {func(w world) {
			w.renew(newCA + oldCA)
			w.copied(all)
			w.write(all, caFile, newCA)
			w.halt("n3")
		}, "needs every machine, but n3 cannot be used: no route"},
		"finishing with the operator's old certificate": {func(w world) {
			w.renew(newCA + oldCA)
			w.set(all, "HIGHWATER_TLS_CLIENT_CA=/etc/highwater/ca.crt")
			w.copied(all)
			w.write(all, caFile, newCA)
			signedByOld, _ := certs.Parse(caFile, []byte(oldCA))
			w.clientCert = signedByOld[0]
		}, "would reject your client certificate"},
	} {
		w := newWorld()
		c.change(w)
		p := w.decide()
		if got := strings.Join(p.refusals, "\n"); !strings.Contains(got, c.want) || p.steps != nil {
			t.Errorf("%s: decide refused with %q and planned %q, want %q and no step", name, got, summary(p), c.want)
		}
	}
}

func TestRevokedKeysAreCollectedFromEveryMachine(t *testing.T) {
	w := newWorld()
	w.revokeApp()
	w.node("n3").record.Revoked = []string{"earlier"}
	app := slices.Collect(maps.Keys(apiKeys(setup.Files{authFile: []byte(keyLine("app"))})))[0]
	if got, want := w.decide().revoked, slices.Sorted(slices.Values([]string{app, "earlier"})); !slices.Equal(got, want) {
		t.Errorf("decide listed %q as revoked, want %q", got, want)
	}
}
