package wire

import (
	"strings"
	"testing"
)

func TestToleranceCountsHealthyVoters(t *testing.T) {
	// V is a voter, P a paused one and N a nonvoter; lower case is unhealthy.
	for members, want := range map[string]int{
		"V": 0, "VV": 0, "VVV": 1, "VVv": 0, "Vvv": 0, "VVVV": 1, "VVVv": 0, "VVVVV": 2, "VVVVv": 1,
		"VVvNN": 0, "VVVnn": 1, "VVP": 0, "PPP": 0, "VVVVP": 1, "VVVPv": 0,
	} {
		var c Cluster
		for _, m := range members {
			n := Node{Role: RoleFollower, Healthy: m == 'V' || m == 'N' || m == 'P', Paused: m == 'P'}
			if m == 'N' || m == 'n' {
				n.Role = RoleNonvoter
			}
			c.Nodes = append(c.Nodes, n)
		}
		if got := c.Tolerance(); got != 0 {
			t.Errorf("%s without a leader: got %d", members, got)
		}
		c.Leader, c.Nodes[0].Role = "n1", RoleLeader
		if got := c.Tolerance(); got != want {
			t.Errorf("%s: got %d, want %d", members, got, want)
		}
	}
}

func TestToleranceCountsVotersThatReachOneAnother(t *testing.T) {
	for _, test := range []struct {
		nodes, broken string // "ab" is the link from a to b
		want          int
	}{
		{"abc", "bc", 0}, {"abc", "ba", 0}, {"abc", "bx", 1},
		{"abcde", "bc cb", 1}, {"abcde", "ea eb ec ed", 1}, {"abcde", "bc de", 0}, {"abcdefg", "bc cd db", 1},
	} {
		c := Cluster{Leader: "a"}
		for _, id := range test.nodes {
			c.Nodes = append(c.Nodes, Node{ID: string(id), Role: RoleFollower, Healthy: true})
		}
		for link := range strings.FieldsSeq(test.broken) {
			c.BrokenLinks = append(c.BrokenLinks, Link{From: link[:1], To: link[1:]})
		}
		if got := c.Tolerance(); got != test.want {
			t.Errorf("%s without %s: got %d, want %d", test.nodes, test.broken, got, test.want)
		}
	}
}
