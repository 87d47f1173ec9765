package lostquorum

import "testing"

func TestDetailIsReadFromTheProblemAmongTheLog(t *testing.T) {
	const warning = `[WARN] n1: a peer said: {"detail":"not this"}` + "\n"
	for stderr, want := range map[string]string{
		warning + `{"type":"about:blank","detail":"\"n1\" has diverged"}` + "\n": `"n1" has diverged`,
		warning: warning,
	} {
		if got := DetailOf(stderr); got != want {
			t.Errorf("DetailOf(%q) = %q, want %q", stderr, got, want)
		}
	}
}
