package apply

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/httpapi/wire"
)

const setting = "HIGHWATER_PPROF=true"

// summary shows a plan in one line. "copy n1 *" is a copy of every file, and "record n1" one of none.
func summary(p plan) string {
	var parts []string
	verbs := map[action]string{actEnable: "enable", actEvict: "remove", actStart: "start", actJoin: "join", actRemove: "remove", actRestart: "restart"}
	for _, s := range p.steps {
		switch {
		case s.action == actUpdate:
		case s.action == actStart && p.forms:
			parts = append(parts, "form "+s.id)
		case s.action != actCopy:
			parts = append(parts, verbs[s.action]+" "+s.id)
		case len(s.names) == 0:
			parts = append(parts, "record "+s.id)
		case len(s.names) == len(s.want):
			parts = append(parts, "copy "+s.id+" *")
		default:
			parts = append(parts, "copy "+s.id+" "+strings.Join(s.names, " "))
		}
	}
	return strings.Join(parts, ", ")
}

type planCase struct {
	change func(world)
	want   string
	undone string // a part of it; empty if nothing may be left undone
}

func checkPlans(t *testing.T, cases map[string]planCase) {
	t.Helper()
	for name, c := range cases {
		w, untouched := newWorld(), newWorld()
		c.change(w)
		c.change(untouched)
		untouched.parse()
		p := w.decide()
		undone := strings.Join(p.undone, "\n")
		if got := summary(p); got != c.want || p.refusals != nil || !strings.Contains(undone, c.undone) || c.undone == "" && undone != "" {
			t.Errorf("%s: decide planned %q, refused with %q and left %q; want %q, no refusal and %q", name, got, p.refusals, undone, c.want, c.undone)
		}
		if !reflect.DeepEqual(w.machines, untouched.machines) {
			t.Errorf("%s: decide changed its facts", name)
		}
		if text := fmt.Sprint(p.lines(w.facts), p.undone, p.notes); strings.Contains(text, "hwk_") {
			t.Errorf("%s: the plan contains an API key: %s", name, text)
		}
	}
}

func TestPlanOfFiles(t *testing.T) {
	const keysToAll = "copy n1 keys, copy n2 keys, copy n3 keys"
	checkPlans(t, map[string]planCase{
		"nothing":       {func(world) {}, "", ""},
		"a comment":     {func(w world) { w.set(all, "# why") }, "", ""},
		"a revoked key": {world.revokeApp, keysToAll, ""},
		"a renewal":     {func(w world) { w.renew(oldCA) }, "copy n1 n1.crt, copy n2 n2.crt, copy n3 n3.crt", ""},
		"a new CA signs": {func(w world) { w.trustBoth(); w.renew(newCA + oldCA) },
			"copy n1 ca.crt n1.crt, copy n2 ca.crt n2.crt, copy n3 ca.crt n3.crt", ""},
		"a new CA after the old one has expired": {func(w world) {
			w.RotateCA, w.now = setup.Trust, w.now.AddDate(1, 0, 0)
			w.write(all, caFile, oldCA+newCA)
			w.silence(all)
			w.each(all, func(m *machine) { m.check.failure = "expired" })
		}, "copy n1 ca.crt, copy n2 ca.crt, copy n3 ca.crt", "--rotate-ca sign"},
		"an unreadable file": {func(w world) { w.node("n2").unreadable = []string{authFile} }, "copy n2 keys", ""},
		"a machine is down":  {func(w world) { w.revokeApp(); w.halt("n3") }, "copy n1 keys, copy n2 keys", "n3 cannot be used"},
		"a disk has failed": {func(w world) {
			w.revokeApp()
			w.crash("n3")
			w.set("n3", setting)
			w.node("n3").check.failure = "read-only"
		}, "copy n3 keys, copy n1 keys, copy n2 keys", "n3 cannot be used"},
		"most machines are down": {func(w world) { w.revokeApp(); w.set(all, setting); w.halt("n2 n3") }, "copy n1 keys", "no node is started"},

		"an adoption":               {world.adopt, "record n1, record n2, record n3", ""},
		"an adoption with a change": {func(w world) { w.adopt(); w.revokeApp() }, keysToAll, ""},
		"a machine that was adopted late": {func(w world) {
			w.adopt()
			w.revokeApp()
			w.each(all, func(m *machine) { m.before = m.want })
		}, keysToAll, ""},
		"a copy by hand": {func(w world) { w.set("n2", setting); w.edit("n2", setting) }, "record n2, restart n2", ""},
		"an interrupted copy": {func(w world) {
			w.revokeApp()
			m := w.node("n2")
			m.before, m.record.Files[authFile] = m.want, []string{checksum(m.want, authFile), checksum(m.have, authFile)}
		}, keysToAll, ""},
		"--overwrite": {func(w world) { w.edit("n2", setting); w.Overwrite = []string{"n2"} }, "copy n2 highwater.env", ""},
	})
}

func TestPlanOfRestarts(t *testing.T) {
	const rolling = "restart n2, restart n3, restart n1"
	checkPlans(t, map[string]planCase{
		"a setting":              {func(w world) { w.set(all, setting) }, rolling, ""},
		"one node's":             {func(w world) { w.set("n3", "GOMEMLIMIT=1GiB") }, "restart n3", ""},
		"an interrupted restart": {func(w world) { w.set("n3", setting); w.copied("n3") }, "restart n3", ""},
		"a new join key":         {func(w world) { w.set("n3", "HIGHWATER_API_KEY=hwk_new") }, "copy n3 highwater.env", ""},
		"the default data directory": {func(w world) {
			w.set("n3", "HIGHWATER_DATA_DIR=/var/lib/highwater")
			w.node("n3").running = w.node("n3").check.environment
		}, "copy n3 highwater.env", ""},
		"a setting that a rollback ignores": {func(w world) {
			w.node("n3").check.unknown = []string{"HIGHWATER_API_KEY"}
		}, "", ""},
		"a list of five":                {func(w world) { w.set("n3", "HIGHWATER_INITIAL_CLUSTER=n1=a,n2=b,n3=c,n4=d,n5=e") }, "copy n3 highwater.env", ""},
		"a list of six":                 {func(w world) { w.set("n3", "HIGHWATER_INITIAL_CLUSTER=n1=a,n2=b,n3=c,n4=d,n5=e,n6=f") }, "restart n3", ""},
		"--restart":                     {func(w world) { w.Restart = true }, rolling, ""},
		"a package":                     {func(w world) { w.offer(testLevel) }, rolling, ""},
		"a canary":                      {func(w world) { w.offer(testLevel); w.set(all, setting); w.MaxRestarts = new(1) }, "restart n2", "leaves out n3, n1"},
		"an upgrade by apt":             {func(w world) { w.node("n2").stale = true }, "", ""},
		"a node that has exited with 2": {func(w world) { w.crash("n2"); w.node("n2").gaveUp = true }, "", "add --start n2"},
		"and was repaired by hand":      {func(w world) { w.crash("n2"); w.node("n2").gaveUp, w.Start = true, []string{"n2"} }, "restart n2", ""},
		"a failed node first":           {func(w world) { w.crash("n3"); w.set(all, setting) }, "restart n3, restart n2, restart n1", ""},
		"a move keeps the old certificate": {func(w world) {
			w.set("n3", "HIGHWATER_CLUSTER_ADVERTISE=10.0.0.9:8401")
			w.write("n3", "n3.crt", "moved")
		}, "restart n3", ""},
		"a node that was removed":             {func(w world) { w.expel("n3"); w.set("n3", setting) }, "", "n3 is no member"},
		"and --start":                         {func(w world) { w.expel("n3"); w.Start = []string{"n3"} }, "restart n3", ""},
		"a node whose files have disappeared": {func(w world) { w.node("n3").hasData = false; w.set("n3", setting) }, "", "has lost its data"},
		"empty nodes could form a cluster": {func(w world) {
			w.crash(all)
			w.each(all, func(m *machine) { m.hasData = false })
			w.Restart = true
		}, "", "no cluster responds"},
	})
}

func TestPlanOfMembers(t *testing.T) {
	const copyAll = "copy n1 *, copy n2 *, copy n3 *"
	checkPlans(t, map[string]planCase{
		"the first day":          {func(w world) { w.firstDay(); w.NewCluster = true }, copyAll + ", form n1, form n2, form n3", ""},
		"without --new-cluster":  {world.firstDay, "", "add --new-cluster"},
		"the same command again": {func(w world) { w.NewCluster = true }, "", ""},
		"a first start with a harmful setting": {func(w world) {
			w.crash(all)
			w.each(all, func(m *machine) { m.hasData, m.record.New = false, true })
			w.record.Formed, w.NewCluster = false, true
			w.set("n3", setting)
		}, "copy n3 highwater.env, form n1, form n2, form n3", ""},
		"growing": {func(w world) { w.addBlank("n4 n5") }, "copy n4 *, copy n5 *, join n4, join n5", ""},
		"shrinking, the leader last": {func(w world) {
			w.add("n4 n5")
			w.remove("n1 n5")
		}, "remove n5, remove n1", ""},
		"a dead node leaves first, a healthy one last": {func(w world) {
			w.addBlank("n4 n5")
			w.halt("n3")
			w.remove("n2 n3")
		}, "copy n4 *, copy n5 *, remove n3, join n4, join n5, remove n2", ""},
		"a removal with a start that keeps the quorum": {func(w world) {
			w.stop("n2")
			w.remove("n3")
			w.Start = []string{"n2"}
		}, "start n2, remove n3", ""},
		"a serving node that fails its check keeps no key alive": {func(w world) {
			w.write(all, authFile, keyLine("join"))
			w.node("n3").check.failure = "bad"
		}, "copy n3 keys, copy n1 keys, copy n2 keys", "n3 cannot be used"},
		"a reimaged member keeps no key alive": {func(w world) {
			w.write(all, authFile, keyLine("join"))
			w.wipe("n3")
			w.node("n3").installed = false
			w.excludeReimaged()
		}, "copy n1 keys, copy n2 keys", "add --replace n3 and --package"},
		"a removal waits for the starts that restore the quorum": {func(w world) {
			w.stop("n2 n3")
			w.remove("n2")
			w.Start, w.cluster.Current.Leader = []string{"n3"}, ""
		}, "start n3, remove n2", ""},
		"without a leader, a node that fails its check keeps no key alive": {func(w world) {
			w.revokeApp()
			w.cluster.Current.Leader, w.node("n3").check.failure = "", "bad"
		}, "copy n3 keys, copy n1 keys, copy n2 keys", "n3 cannot be used"},
		"an interrupted removal": {func(w world) { w.expel("n3"); w.remove("n3") }, "remove n3", ""},
		"a finished removal": {func(w world) {
			w.stop("n3")
			w.expel("n3")
			w.remove("n3")
			w.node("n3").enabled = false
		}, "", ""},
		"a forgotten member": {func(w world) { w.machines = w.machines[:2] }, "", "add --remove n3"},
		"a blank member":     {func(w world) { w.wipe("n2") }, "", "add --replace n2"},
		"--replace":          {func(w world) { w.wipe("n2"); w.Replace = []string{"n2"} }, "copy n2 *, remove n2, join n2", ""},
		"--replace while it waits to join": {func(w world) {
			w.silence("n2")
			w.Replace, w.node("n2").hasData = []string{"n2"}, false
		}, "remove n2", ""},
		"--replace again": {func(w world) { w.Replace = []string{"n2"} }, "", ""},
	})
}

func TestPlanDisturbsNoRecovery(t *testing.T) {
	pause := func(w world) {
		w.edit(all, "\nHIGHWATER_PAUSED=true")
		w.each(all, func(m *machine) { m.want = withPauseOf(m.have, m.want) })
	}
	checkPlans(t, map[string]planCase{
		"a stopped node":  {func(w world) { w.stop("n2"); w.set("n2", setting) }, "copy n2 highwater.env", "add --start n2"},
		"--start for all": {func(w world) { w.stop(all); w.Start = strings.Fields(all) }, "start n1, start n2, start n3", ""},
		"a disabled node with data": {func(w world) {
			w.stop("n2")
			w.Start, w.node("n2").enabled = []string{"n2"}, false
		}, "", "n2 is disabled and has data"},
		"a disabled node that runs": {func(w world) { w.Start, w.node("n2").enabled = []string{"n2"}, false }, "enable n2", ""},
		"an emptied node":           {func(w world) { w.stop("n2"); w.expel("n2"); w.node("n2").hasData = false }, "", "add --start n2"},
		"and --start": {func(w world) {
			w.stop("n2")
			w.expel("n2")
			w.Start, w.node("n2").hasData, w.node("n2").enabled = []string{"n2"}, false, false
		}, "join n2", ""},
		"a pause in the settings": {func(w world) {
			w.stop(all)
			w.revokeApp()
			w.Start = strings.Fields(all)
			pause(w)
		}, "copy n1 keys, copy n2 keys, copy n3 keys", "a recovery is unfinished"},
		"a paused node": {func(w world) {
			w.cluster.Views["n2"] = wire.Cluster{ClusterID: "c", Nodes: []wire.Node{{ID: "n2", Paused: true}}}
			w.set(all, setting)
		}, "", "a recovery is unfinished"},
	})
}

func TestPlanKeepsARollbackPossible(t *testing.T) {
	const asks = "add --raise-feature-level"
	checkPlans(t, map[string]planCase{
		"the last restart":                   {func(w world) { w.offer(testLevel + 1) }, "restart n2, restart n3", asks},
		"with the flag":                      {func(w world) { w.offer(testLevel + 1); w.RaiseFeatureLevel = true }, "restart n2, restart n3, restart n1", ""},
		"the same command again":             {func(w world) { w.offer(testLevel + 1); w.upgraded("n2 n3") }, "", asks},
		"a setting after apt":                {func(w world) { w.upgraded("n2 n3"); w.unpacked("n1"); w.set("n1", setting) }, "", asks},
		"a setting beside a canary":          {func(w world) { w.upgraded("n2"); w.set(all, setting) }, "restart n2, restart n3, restart n1", ""},
		"a machine that cannot be inspected": {func(w world) { w.offer(testLevel + 1); w.halt("n3") }, "restart n2", asks},
		"removing it with the flag":          {func(w world) { w.upgraded("n1 n2"); w.remove("n3"); w.RaiseFeatureLevel = true }, "remove n3", ""},
		"removing one of two":                {func(w world) { w.upgraded("n1"); w.remove("n3") }, "remove n3", ""},
		"replacing the last node":            {func(w world) { w.upgraded(all); w.wipe("n3"); w.Replace = []string{"n3"} }, "", asks},
		"replacing it with a newer binary": {func(w world) {
			w.upgraded(all)
			w.wipe("n3")
			w.Replace, w.RaiseFeatureLevel = []string{"n3"}, true
		}, "copy n3 *, remove n3, join n3", ""},
		"replacing one of two old nodes": {func(w world) {
			w.upgraded("n1")
			w.wipe("n3")
			w.Replace, w.RaiseFeatureLevel = []string{"n3"}, true
		}, "copy n3 *, remove n3, join n3", ""},
		"an old node joins first": {func(w world) {
			w.upgraded("n1 n2")
			w.addBlank("n4")
			w.remove("n3")
		}, "copy n4 *, join n4, remove n3", ""},
		"starting the last node": {func(w world) { w.upgraded(all); w.stop("n3"); w.Start = []string{"n3"} }, "", asks},
		"starting it unchanged":  {func(w world) { w.upgraded("n1 n2"); w.stop("n3"); w.Start = []string{"n3"} }, "start n3", ""},
		"starting all with a package": {func(w world) {
			w.stop(all)
			w.offer(testLevel + 1)
			w.Start = strings.Fields(all)
		}, "start n1, start n2", asks},
		"starting all after apt": {func(w world) {
			w.upgraded(all)
			w.stop(all)
			w.Start, w.record.FeatureLevel = strings.Fields(all), testLevel
		}, "start n1, start n2", asks},
	})
}
