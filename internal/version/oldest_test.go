package version

import "testing"

func TestTooOldComparesNumbers(t *testing.T) {
	for v, want := range map[string]bool{
		"": true, "dev": true, "v0.15": true, "v0.2.0": true, "v0.14.9": true, "v0.14.0+1a2b3c4": true,
		Oldest: false, Oldest + "+1a2b3c4": false, Number: false, "v0.100.0": false, "v1.0.0": false,
	} {
		if got := TooOld(v); got != want {
			t.Errorf("TooOld(%q) = %t, want %t", v, got, want)
		}
	}
}
