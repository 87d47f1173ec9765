package lowstart

import (
	"testing"

	"github.com/highwater/highwater/lease"
)

func TestRefusalKeepsTheTextThatReleasedClientsParse(t *testing.T) {
	const want = "must be an integer from 101 to 999999999999999: smaller values may have been issued"
	if got := Refusal(101).Detail; got != want {
		t.Errorf("Refusal(101) has the detail %q, want %q", got, want)
	}
}

func FuzzRestore(f *testing.F) {
	f.Add(int64(101), Refusal(7).Detail)
	f.Add(int64(lease.MaxToken), "must be an integer from ")
	f.Fuzz(func(t *testing.T, number int64, text string) {
		lowest := lease.Token(number)
		Restore(&lease.Error{Field: "start", Detail: text}) // must not panic
		stored := lease.Error{Field: "start", Detail: Refusal(lowest).Detail}
		Restore(&stored)
		if stored.LowestStart != lowest {
			t.Errorf("Restore read %d from %q, want %d", stored.LowestStart, stored.Detail, lowest)
		}
	})
}
