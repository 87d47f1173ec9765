package setup

import (
	"net"
	"path"
	"slices"
	"strings"
)

// addressSettings returns the names and values of the settings that follow from a node's address.
func addressSettings(n Node) [][2]string {
	return [][2]string{
		{"HTTP_ADDR", n.listener().apiAddr()}, {"HTTP_ADVERTISE", n.apiAddr()},
		{"CLUSTER_ADDR", n.listener().clusterAddr()}, {"CLUSTER_ADVERTISE", n.clusterAddr()},
	}
}

// home returns the directory in which a running node finds its files.
func (c *configuration) home(m *member) string {
	if m.InPlace {
		return path.Join(c.absoluteDir, m.ID)
	}
	return InstallDir
}

// add creates the settings of the new node n, and adds it to c.members. It leaves HIGHWATER_INITIAL_CLUSTER,
// HIGHWATER_JOIN and HIGHWATER_API_KEY empty, for the caller to fill in. given are all nodes in the command's
// arguments.
func (c *configuration) add(n Node, given []Node) *member {
	inPlace := slices.ContainsFunc(slices.Concat(c.nodes(), given), n.sharesMachineWith)
	s := &envFile{path: c.path(n.ID, SettingsFile)}
	m := &member{Written: Written{n, c.path(n.ID), inPlace}, settings: s, isNew: true}
	home, audit := c.home(m), auditLog
	s.set("NODE_ID", n.ID)
	if inPlace {
		s.set("DATA_DIR", path.Join(home, "data"))
		audit = path.Join(home, path.Base(auditLog))
	}
	for _, setting := range addressSettings(n) {
		s.set(setting[0], setting[1])
	}
	for _, name := range []string{"INITIAL_CLUSTER", "JOIN", "API_KEY"} {
		s.set(name, "")
	}
	for _, port := range []string{"", "CLUSTER_"} {
		s.set(port+"TLS_CERT", path.Join(home, n.ID+".crt"))
		s.set(port+"TLS_KEY", path.Join(home, n.ID+".key"))
	}
	s.set("CLUSTER_TLS_CA", path.Join(home, caFile))
	s.set("AUTH_FILE", path.Join(home, authFile))
	if len(c.members) == 0 || slices.ContainsFunc(c.members, (*member).hasDefaultAuditLog) {
		s.set("AUDIT_LOG", audit)
		s.set("NO_AUDIT_RENEWALS", "true")
	}
	if slices.ContainsFunc(c.members, (*member).saysFormed) {
		s.set(formed, "true")
	}
	if ids := c.replaced(); ids != nil {
		s.set(replaces, strings.Join(ids, ","))
	}
	if c.inherit {
		c.inheritShared(m)
	}
	for _, other := range c.members {
		for _, a := range other.settings.assignments {
			if _, found := s.find(a.name); !found && !other.isNew {
				c.warn("another node sets HIGHWATER_%s; if %s needs it too, add it to %s", a.name, n.ID, s.path)
			}
		}
	}
	c.members = append(c.members, m)
	return m
}

func (m *member) hasDefaultAuditLog() bool {
	return path.Base(m.settings.get("AUDIT_LOG")) == path.Base(auditLog)
}

// move gives m another address. It keeps a host or port that the user has put in place of the generated one, such as
// 0.0.0.0.
func (m *member) move(to Node) {
	for i, old := range addressSettings(m.Node) {
		oldHost, oldPort, _ := net.SplitHostPort(old[1])
		newHost, newPort, _ := net.SplitHostPort(addressSettings(to)[i][1])
		host, port, err := net.SplitHostPort(m.settings.get(old[0]))
		replace := err != nil || old[0] == "HTTP_ADVERTISE"
		if replace || host == oldHost {
			host = newHost
		}
		if replace || port == oldPort {
			port = newPort
		}
		m.settings.set(old[0], net.JoinHostPort(host, port))
	}
	m.hosts = slices.DeleteFunc(m.hosts, func(host string) bool { return host == m.Host })
	m.Node, m.moved = to, true
}

// warnOfIneffectiveSettings warns of lines in a node's settings file that systemd cannot read. It also warns of paths
// in that file that do not lead to the generated auth file and certificate.
func (c *configuration) warnOfIneffectiveSettings(m *member) {
	for _, a := range m.settings.assignments {
		if a.needsShell && !m.InPlace {
			c.warn(`%s: systemd understands neither "export" nor a comment after a value`, m.settings.locate(a))
		}
	}
	for _, file := range [][2]string{{"AUTH_FILE", authFile}, {"TLS_CERT", m.ID + ".crt"}, {"CLUSTER_TLS_CERT", m.ID + ".crt"}} {
		if ours := path.Join(c.home(m), file[1]); m.settings.get(file[0]) != ours {
			c.warn("%s: HIGHWATER_%s is not %s, so updates of that file may not reach the node", m.settings.path, file[0], ours)
		}
	}
}
