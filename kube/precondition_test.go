package kube

import "testing"

func TestOnlyThePreconditionIsReplaced(t *testing.T) {
	for body, want := range map[string]string{
		`{"metadata":{"resourceVersion":"7"},"status":{"n":9007199254740993,"resourceVersion":"7"}}`: `{"metadata":{"resourceVersion":"8"},"status":{"n":9007199254740993,"resourceVersion":"7"}}`,

		`{"preconditions":{"resourceVersion":"7","uid":"u"}}`: `{"preconditions":{"resourceVersion":"8","uid":"u"}}`,
		`{"metadata":{"resourceVersion":null}}`:               "",
		`{"metadata":null}`:                                   "",
		`[{"op":"remove","path":"/status"}]`:                  "",
		"k8s\x00":                                             "",
	} {
		got := ""
		if p := findPrecondition([]byte(body)); p.version != "" {
			got = string(p.replace("8"))
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", body, got, want)
		}
	}
}
