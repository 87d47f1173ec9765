package setup

import (
	"testing"

	"github.com/highwater/highwater/cluster"
)

func TestParseNodeAcceptsEachFormOfHost(t *testing.T) {
	for text, want := range map[string]string{
		"n1=10.0.0.1": "n1=10.0.0.1:8400", "n1=Node.Example.:9000\r": "n1=node.example:9000",
		"n1=fd00:0::1": "n1=[fd00::1]:8400", "n1=[fd00::1]": "n1=[fd00::1]:8400", "n1=[fd00::1]:9000": "n1=[fd00::1]:9000",
	} {
		if got, err := ParseNode(text); err != nil || got.String() != want {
			t.Errorf("ParseNode(%q) = %v, %v; want %s", text, got, err, want)
		}
	}
}

// Whatever ParseNode accepts gives settings that a node accepts, and that a later run reads back.
func FuzzNodeSurvivesItsSettings(f *testing.F) {
	for _, seed := range []string{"n1=10.0.0.1", "n-2=[::1]:9000", "n=a.example", "n=[", "HIGHWATER_JOIN='a'\n#b"} {
		f.Add(seed, seed)
	}
	f.Fuzz(func(t *testing.T, text, earlierLines string) {
		n, err := ParseNode(text)
		if err != nil {
			return
		}
		c := &configuration{}
		s := c.add(n, nil).settings
		s.parse(earlierLines + "\n" + s.text)
		if s.check() != nil {
			return
		}
		s.set("INITIAL_CLUSTER", formatList(c.memberList(nil)))
		if got, err := ParseNode(s.get("NODE_ID") + "=" + s.get("HTTP_ADVERTISE")); err != nil || got != n {
			t.Errorf("the settings of %v are read as %v, %v", n, got, err)
		}
		config := cluster.Config{NodeID: n.ID, DataDir: "data", InitialCluster: s.get("INITIAL_CLUSTER"), HTTPAdvertise: n.apiAddr()}
		if err := config.Validate(); err != nil {
			t.Errorf("the settings of %v are invalid: %v", n, err)
		}
	})
}
