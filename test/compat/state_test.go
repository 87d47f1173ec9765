package compat

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// populate writes every kind of state below a prefix, and returns the paths that read it back.
func populate(s server, prefix string) (paths []string) {
	acquire := func(path, fields string) string {
		token := field(s.t, s.call("POST", "/v1/leases"+path, "", `{"holder":"wörker",`+fields+`}`), ".token")
		paths = append(paths, "/v1/tokens/"+token)
		return token
	}
	const ttl = `"ttl_ms":3600000`
	session := field(s.t, s.call("POST", "/v1/sessions", "", `{"holder":"wörker",`+ttl+`}`), ".session")
	at := "/" + prefix
	acquire(at+"/held", ttl+`,"lock_delay_ms":1000,"metadata":{"job":7}`)
	acquire(at+"/session", `"session":"`+session+`"`)
	acquire("", fmt.Sprintf(`%s,"resources":["%s/a","%[2]s/b"]`, ttl, prefix))
	s.call("DELETE", "/v1/leases"+at+"/released?token="+acquire(at+"/released", ttl), "", "")
	s.call("DELETE", "/v1/leases"+at+"/revoked?force=true&reason=stuck&token="+acquire(at+"/revoked", ttl), "", "")
	s.call("PUT", "/v1/sequences"+at+"/started", "", `{"start":100}`)
	nextOnce(s, prefix)
	return append(paths, "/v1/leases?prefix="+prefix, "/v1/sequences?prefix="+prefix, "/v1/sessions/"+session)
}

// nextOnce takes values under an idempotency key, and returns the first.
func nextOnce(s server, prefix string) string {
	return field(s.t, s.call("POST", "/v1/sequences/"+prefix+"/numbers", prefix+"-key", `{"count":5}`), ".first")
}

// readBack returns all values at the paths, except those that change with time.
func readBack(s server, paths []string) facts {
	f := facts{}
	for _, path := range paths {
		walkJSON(s.t, s.call("GET", path, "", ""), func(at string, value any) {
			if !strings.HasSuffix(at, ".remaining_ms") && !strings.HasSuffix(at, ".expires_at") {
				f[fmt.Sprint(path, " ", at, " = ", value)] = true
			}
		})
	}
	return f
}

// forceSnapshot fills the log with large, mostly refused requests until the node has taken a snapshot.
func forceSnapshot(s server) {
	op := `{"op":"acquire","resource":"filler","holder":"h","metadata":{"x":"` + strings.Repeat("x", 4000) + `"}}`
	batch := `{"operations":[` + strings.Repeat(op+",", 127) + op + `]}`
	testkit.Until(s.t, "a snapshot", func() bool {
		for range 8 {
			s.call("POST", "/v1/batch", "", batch)
		}
		complete, err := filepath.Glob(filepath.Join(s.DataDir(0), "snapshots", "*[0-9]", "state.bin"))
		must(s.t, err)
		return len(complete) > 0
	})
}

func wantAbove(t *testing.T, got, earlier string) {
	t.Helper()
	a, errA := strconv.ParseInt(got, 10, 64)
	b, errB := strconv.ParseInt(earlier, 10, 64)
	if errA != nil || errB != nil || a <= b {
		t.Errorf("%q is not above %q", got, earlier)
	}
}
