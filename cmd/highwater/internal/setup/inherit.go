package setup

import (
	"bytes"
	"maps"
	"net"
	"path"
	"slices"
	"strings"
)

// inheritShared copies to the new member m each setting and file that m lacks, if all existing members have it with the
// same value.
func (c *configuration) inheritShared(m *member) {
	earlier := slices.DeleteFunc(slices.Clone(c.members), func(other *member) bool { return other.isNew })
	if len(earlier) == 0 {
		return
	}
	var values []map[string]string
	var files []Files
	for _, other := range earlier {
		theirs, _ := readFiles(other.Dir) // ignore the error: the caller of Plan reads these files too, and reports it
		values, files = append(values, Variables([]byte(other.settings.text))), append(files, theirs)
	}

	for _, name := range []string{"HTTP_ADDR", "CLUSTER_ADDR"} {
		if host, agreed := chosenWildcard(earlier, name); agreed {
			_, port, _ := net.SplitHostPort(m.settings.get(name))
			m.settings.set(name, net.JoinHostPort(host, port))
		}
	}

	own, first := Variables([]byte(m.settings.text)), earlier[0].settings
	for _, a := range findAssignments(anyAssignmentLine, first.text) {
		_, has := own[a.name]
		differs := func(theirs map[string]string) bool {
			value, found := theirs[a.name]
			return !found || value != first.value(a)
		}
		if !has && !slices.ContainsFunc(values, differs) {
			m.settings.parse(m.settings.text + a.name + "=" + first.text[a.start:a.end] + "\n")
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

// chosenWildcard returns the wildcard host, such as 0.0.0.0, if the user has put the same wildcard into the given
// listen setting of every member. Users do that behind NAT, where a machine cannot listen on its public address, so a
// new member needs the wildcard too.
func chosenWildcard(members []*member, setting string) (wildcard string, agreed bool) {
	wildcard, _, _ = net.SplitHostPort(members[0].settings.get(setting))
	differs := func(m *member) bool {
		host, _, err := net.SplitHostPort(m.settings.get(setting))
		return err != nil || host != wildcard || host == m.listener().Host
	}
	return wildcard, (wildcard == "" || net.ParseIP(wildcard).IsUnspecified()) && !slices.ContainsFunc(members, differs)
}
