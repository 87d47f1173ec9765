package apply

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
)

func encoded(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func TestStoppedNodeIsToldFromOneThatCrashes(t *testing.T) {
	for state, want := range map[string]bool{
		"enabled inactive 0": false, "enabled deactivating 0": false, "enabled failed 9": false, "disabled failed 2": false,
		"enabled activating 1": true, "enabled failed 2": true,
	} {
		fields := strings.Fields(state)
		var m machine
		m.readService(report{"UnitFileState": fields[0], "ActiveState": fields[1], "ExecMainStatus": fields[2]})
		if m.crashing != want || m.isStopped() == want {
			t.Errorf("%s: crashing is %t and isStopped %t, want %t and the opposite", state, m.crashing, m.isStopped(), want)
		}
	}
}

func TestReplacedBinaryKeepsItsFeatureLevel(t *testing.T) {
	var m machine
	m.readService(report{
		"environment":       encoded("HIGHWATER_DATA_DIR=/srv\x00"),
		"installed_version": `{"max_feature_level":4}`, "replaced_version": `{"max_feature_level":2}`,
	})
	if !m.stale || m.installedLevel != 4 || m.runningLevel != 2 {
		t.Errorf("readService found stale %t and the levels %d and %d, want true, 4 and 2", m.stale, m.installedLevel, m.runningLevel)
	}
}

func TestCheckWithoutAVerdictFails(t *testing.T) {
	var got checkResult
	got.read(report{"code": "226", "output": encoded("no namespace\n"), "environment": encoded("A=1\x00")})
	if want := "highwater serve --check failed: exit code 226: no namespace"; got.failure != want {
		t.Errorf("read found the failure %q, want %q", got.failure, want)
	}
}

func TestVerdictMayHaveLaterFields(t *testing.T) {
	var got checkResult
	got.read(report{"verdict": `{"problem":"bad","unknown":["HIGHWATER_X"],"warnings":[],"later":1}`, "environment": encoded("A=1\x00")})
	if got.failure != "highwater serve --check failed: bad" || !slices.Equal(got.unknown, []string{"HIGHWATER_X"}) {
		t.Errorf("read found the failure %q and the unknown settings %q, want those of the verdict", got.failure, got.unknown)
	}
}

func TestDataDirectoriesOfADropIn(t *testing.T) {
	for want, r := range map[string]report{
		"":                 {"command": "/usr/bin/highwater serve", "BindPaths": "/a:/var/lib/high:rbind"},
		"/srv/a":           {"command": "{ path=/usr/bin/highwater ; argv[]=/usr/bin/highwater serve --data-dir=/srv/a ; pid=0 }"},
		"/srv/b/highwater": {"BindPaths": "/a:/b:rbind -/srv/b:/var/lib:rbind"},
		"/data/c /srv/d/c": {"command": "/usr/bin/highwater serve --data-dir /data/c", "BindPaths": "/srv/d:/data"},
	} {
		var m machine
		m.readService(r)
		if got := strings.Join(m.otherDataDirs, " "); got != want {
			t.Errorf("readService(%v) found the directories %q, want %q", r, got, want)
		}
	}
}

func TestHalfOfAClusterLeavesOnlyIfThreeVotersStay(t *testing.T) {
	for _, c := range []struct{ members, removed, unhealthy, want string }{
		{"n1 n2 n3 n4 n5 n6", "n1 n2 n3", "", "n4 n5 n6"},
		{"n1 n2 n3 n4 n5 n6", "n1 n2 n3", "n6", "n1 n2 n3 n4 n5 n6"},
		{"n1 n2 n3", "n2 n3", "", "n1 n2 n3"},
	} {
		var view wire.Cluster
		for id := range strings.FieldsSeq(c.members) {
			view.Nodes = append(view.Nodes, wire.Node{ID: id, Role: wire.RoleFollower, Healthy: id != c.unhealthy})
		}
		var got []string
		for _, n := range withoutRemoved([]survey.View{{Cluster: &view}}, strings.Fields(c.removed), func(string, string) bool { return true })[0].Cluster.Nodes {
			got = append(got, n.ID)
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("withoutRemoved(%+v) returned the members %s", c, got)
		}
	}
}
