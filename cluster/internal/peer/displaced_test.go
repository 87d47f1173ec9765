package peer

import (
	"testing"
	"time"
)

func TestOnlyAGuessedProcessIsDisplaced(t *testing.T) {
	guess, confirmed := target{guess: true}, target{}
	type response struct {
		run  string
		at   target
		late bool // its dial began before the earlier responses
	}
	for name, c := range map[string]struct {
		responses []response
		want      string
	}{
		"another responds where DNS says": {[]response{{"a", guess, false}, {"b", confirmed, false}}, "a"},
		"DNS catches up":                  {[]response{{"a", guess, false}, {"a", confirmed, false}}, ""},
		"DNS then changes":                {[]response{{"a", guess, false}, {"a", confirmed, false}, {"b", confirmed, false}}, ""},
		"it moves twice":                  {[]response{{"a", guess, false}, {"b", guess, false}, {"b", confirmed, false}}, ""},
		"its predecessor's late response": {[]response{{"b", guess, false}, {"a", confirmed, true}}, ""},
	} {
		var g guessedRun
		for _, r := range c.responses {
			dialed := time.Now().Add(time.Second)
			if r.late {
				dialed = time.Time{}
			}
			g = g.after(r.run, r.at, dialed)
		}
		if g.displaced != c.want {
			t.Errorf("%s: the displaced run is %q, want %q", name, g.displaced, c.want)
		}
	}
}
