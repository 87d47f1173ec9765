package setup

import (
	"bytes"
	"maps"
	"path"
	"slices"
	"strings"
)

// bequeath gives the new member m the settings and files that it lacks, and on which all earlier members agree.
func (c *configuration) bequeath(m *member) {
	earlier := slices.DeleteFunc(slices.Clone(c.members), func(other *member) bool { return other.isNew })
	if len(earlier) == 0 {
		return
	}
	var values []map[string]string
	var files []Files
	for _, other := range earlier {
		theirs, _ := readFiles(other.Dir) // the caller of Plan reads them too, and reports the error
		values, files = append(values, Variables([]byte(other.settings.text))), append(files, theirs)
	}

	own, first := Variables([]byte(m.settings.text)), earlier[0].settings
	for _, a := range first.matches(anyAssignmentLine) {
		_, has := own[a.name]
		differs := func(theirs map[string]string) bool {
			value, found := theirs[a.name]
			return !found || value != first.value(a)
		}
		if !has && !slices.ContainsFunc(values, differs) {
			m.settings.text += a.name + "=" + first.text[a.start:a.end] + "\n"
		}
	}

	for _, name := range slices.Sorted(maps.Keys(files[0])) {
		generated := slices.Contains([]string{SettingsFile, authFile, caFile}, name) ||
			strings.HasPrefix(name, earlier[0].ID+".") || strings.HasPrefix(name, m.ID+".")
		differs := func(theirs Files) bool {
			content, found := theirs[name]
			return !found || !bytes.Equal(content, files[0][name])
		}
		if !generated && !slices.ContainsFunc(files, differs) {
			m.inherited = append(m.inherited, file{path: c.path(m.ID, name), subdir: path.Dir(name), content: string(files[0][name])})
		}
	}
}
