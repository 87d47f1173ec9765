package setup

import (
	"slices"
	"strings"
)

// ReplacesSetting lists the IDs of the clusters that this cluster replaced in a recovery or a rebuild. Every node
// keeps the setting permanently.
const ReplacesSetting = "HIGHWATER_" + replaces

const replaces = "REPLACES"

// Replaced returns the IDs in a node's [ReplacesSetting].
func Replaced(settings []byte) []string {
	return strings.FieldsFunc(Variables(settings)[ReplacesSetting], func(r rune) bool { return r == ',' || r == ' ' })
}

// WithReplaced returns a node's settings with [ReplacesSetting] set to ids.
func WithReplaced(settings []byte, ids []string) []byte {
	f := newEnvFile("", string(settings))
	f.set(replaces, strings.Join(ids, ","))
	return []byte(f.text)
}

// MarkReplaced sets [ReplacesSetting] to ids for each node in a cluster's directory, and makes no other update. It
// reports whether any node's settings have changed.
func MarkReplaced(dir string, ids []string) (changed bool, _ error) {
	return mark(dir, replaces, strings.Join(ids, ","))
}

// replaced returns the cluster IDs that any node has in HIGHWATER_REPLACES, sorted.
func (c *configuration) replaced() (ids []string) {
	for _, m := range c.members {
		ids = append(ids, Replaced([]byte(m.settings.text))...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
