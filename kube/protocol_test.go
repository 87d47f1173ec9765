package kube

import (
	"bytes"
	"testing"
)

const deniedBy = "ValidatingAdmissionPolicy 'highwater.w.object' with binding 'highwater.w.object' denied request: "

func TestOnlyTheGuardsDenialOfThisTokenCounts(t *testing.T) {
	for status, want := range map[string]denial{
		deniedBy + "fence stale token=41 high_water=9007199254740993;": {kind: stale, highWater: 1<<53 + 1},
		deniedBy + "fence unsealed token=41 subresource=status;":       {kind: unsealed, subresource: "status"},
		deniedBy + "fence unsealed token=41 subresource=;":             {kind: unsealed},
		deniedBy + "fence stale token=411 high_water=412;":             {},
		deniedBy + "too many replicas":                                 {},
		"a webhook says fence stale token=41 high_water=42;":           {},
	} {
		got := parseDenial([]byte(status), 41)
		got.message = ""
		if got != want {
			t.Errorf("%s: got %+v, want %+v", status, got, want)
		}
	}
}

func FuzzParseDenial(f *testing.F) {
	f.Add([]byte(deniedBy+"fence stale token=41 high_water=42;"), int64(41))
	f.Fuzz(func(t *testing.T, status []byte, token int64) {
		d := parseDenial(status, token)
		if !bytes.Contains(status, []byte(d.message)) || d.highWater < 0 || parseDenial([]byte(d.message), token) != d {
			t.Errorf("got %+v", d)
		}
	})
}
