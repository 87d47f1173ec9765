package cluster

import "testing"

func TestSplitReasonKeepsTheNodesOwnProblems(t *testing.T) {
	const shared = unprotectedPrefix + "they are small; " + seeUnprotected
	for reason, want := range map[string][2]string{
		"":                      {"", ""},
		"a; b":                  {"a; b", ""},
		shared:                  {"", shared},
		"a; " + shared:          {"a", shared},
		shared + "; b":          {"b", shared},
		"a; " + shared + "; b":  {"a; b", shared},
		unprotectedPrefix + "x": {unprotectedPrefix + "x", ""},
	} {
		if own, all := SplitReason(reason); [2]string{own, all} != want {
			t.Errorf("SplitReason(%q) = %q, %q; want %q", reason, own, all, want)
		}
	}
}
