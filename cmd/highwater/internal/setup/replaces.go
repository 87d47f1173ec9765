package setup

import (
	"slices"
	"strings"
)

// ReplacesSetting has the IDs of the clusters that this one was recovered or rebuilt for. Every node keeps it for good.
const ReplacesSetting = "HIGHWATER_" + replaces

const replaces = "REPLACES"

// Replaced returns the IDs in a node's [ReplacesSetting].
func Replaced(settings []byte) []string {
	return strings.FieldsFunc(Variables(settings)[ReplacesSetting], func(r rune) bool { return r == ',' || r == ' ' })
}

// WithReplaced returns a node's settings with those IDs as [ReplacesSetting].
func WithReplaced(settings []byte, ids []string) []byte {
	f := newEnvFile("", string(settings))
	f.set(replaces, strings.Join(ids, ","))
	return []byte(f.text)
}

// MarkReplaced is [MarkFormed] for [ReplacesSetting].
func MarkReplaced(dir string, ids []string) (changed bool, _ error) {
	return mark(dir, replaces, strings.Join(ids, ","))
}

// replaced returns the clusters that any member replaces.
func (c *configuration) replaced() (ids []string) {
	for _, m := range c.members {
		ids = append(ids, Replaced([]byte(m.settings.text))...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
