package auth

import (
	"strings"
	"testing"
)

func TestDigestDependsOnlyOnWhatTheFileAllows(t *testing.T) {
	const released = "5bbf9f79"
	hash := strings.Repeat("ab", 32)
	static := `{"name":"a","sha256":"` + hash + `","rights":["lease:x/","read:*"],"quota":{"leases":3}}` + "\n"
	identity := `{"name":"b","issuer":"https://example.org","subject":"s","rights":["admin:*"]}` + "\n"
	file := static + identity
	for _, c := range []struct {
		old, new string
		same     bool
	}{
		{file, file, true},
		{file, "\ufeff# comment\n" + identity + "\n" + static, true},
		{"\n", " \r\n", true},
		{hash, strings.ToUpper(hash), true},
		{`"lease:x/","read:*"`, `"read:*", "lease:x/", "read:*"`, true},
		{`"s"`, `"s","audience":"highwater"`, true},
		{":3", ":3.0", true},
		{identity, "", false},
		{hash, strings.Repeat("ba", 32), false},
		{`"a"`, `"c"`, false},
		{"x/", "y/", false},
		{":3", ":4", false},
		{".org", ".com", false},
		{`"s"`, `"s*"`, false},
		{`"s"`, `"s","audience":"other"`, false},
	} {
		keys, err := parse([]byte(strings.ReplaceAll(file, c.old, c.new)))
		if got := keys.digest(); err != nil || (got == released) != c.same {
			t.Errorf("with %q for %q, the digest is %s, %v; want equal to %s = %t", c.new, c.old, got, err, released, c.same)
		}
	}
}
