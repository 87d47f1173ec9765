package setup

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/internal/hint"
)

// configuration is the parsed content of a cluster's directory.
type configuration struct {
	dir, absoluteDir string

	members  []*member
	names    []string // the cluster's host names, which every certificate has
	warnings []string
	inputs   map[string]string // the files' contents by path, as first read, to detect later edits

	inherit bool   // whether new nodes get the settings and files that all other nodes share
	bundle  []byte // the new content of the CA file, if this update is a step of a CA rotation that changes it
	signer  string // the directory of the CA that signs certificates, if a CA rotation changes it
}

// member is a node that has a subdirectory in the cluster's directory, or gets one in this update.
type member struct {
	Written
	settings  *envFile
	cert      *x509.Certificate // nil if the node has no certificate
	hosts     []string          // the hosts that the next certificate keeps from the current one
	nextHosts []string          // every host that the certificate needs after the update
	inherited []file            // the files that a new member gets from the other members
	isNew     bool
	moved     bool
}

// peerAddr returns the address of the cluster port, which the user may have put on another network.
func (m *member) peerAddr() string {
	return cmp.Or(m.settings.get("CLUSTER_ADVERTISE"), m.clusterAddr())
}

// IsCluster reports whether highwater init has written a cluster into dir.
func IsCluster(dir string) bool {
	if !exists(filepath.Join(dir, certsDir, caFile)) {
		return false
	}
	ids, _ := nodeDirs(dir)
	return len(ids) > 0
}

// nodeDirs returns the names of the nodes' directories. It skips hidden directories, which are unfinished.
func nodeDirs(dir string) (ids []string, _ error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), ".") && exists(filepath.Join(dir, entry.Name(), SettingsFile)) {
			ids = append(ids, entry.Name())
		}
	}
	return ids, err
}

// readConfiguration reads what earlier runs have written. The result has no members if there was no earlier run.
func readConfiguration(dir string) (*configuration, error) {
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	c := &configuration{dir: dir, absoluteDir: filepath.ToSlash(absolute)}
	c.inputs = c.readInputs()
	ids, err := nodeDirs(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, id := range ids {
		m, err := c.readMember(id)
		if err != nil {
			return nil, err
		}
		c.members, c.names = append(c.members, m), union(c.names, m.hosts...)
	}
	for _, m := range c.members {
		c.names = slices.DeleteFunc(c.names, func(name string) bool {
			return name == m.Host || m.cert != nil && !slices.Contains(m.hosts, name)
		})
	}
	return c, nil
}

func (c *configuration) readMember(id string) (*member, error) {
	s, err := readEnvFile(c.path(id, SettingsFile))
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"NODE_ID", "HTTP_ADVERTISE"} {
		if s.get(name) == "" {
			return nil, hint.With(fmt.Errorf("%s: must set HIGHWATER_%s", s.path, name), "if the file is encrypted, decrypt it first")
		}
	}
	if s.get("NODE_ID") != id {
		return nil, fmt.Errorf("%s: must be in a directory that is named after its node, %s", s.path, s.get("NODE_ID"))
	}
	n, err := ParseNode(id + "=" + s.get("HTTP_ADVERTISE"))
	if err != nil {
		return nil, fmt.Errorf("%s: HIGHWATER_HTTP_ADVERTISE must be HOST:PORT, not %q", s.path, s.get("HTTP_ADVERTISE"))
	}
	inPlace := s.get("DATA_DIR") != "" && strings.HasSuffix(s.get("AUTH_FILE"), "/"+id+"/"+authFile)
	m := &member{Written: Written{n, c.path(id), inPlace}, settings: s}
	chain, err := certs.Read(c.path(id, id+".crt"))
	if err == nil {
		m.cert, m.hosts = chain[0], certs.Hosts(chain[0])
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, hint.With(err, "restore the file, or delete it so that --update issues a new one")
	}
	return m, nil
}

func (c *configuration) path(parts ...string) string {
	return filepath.Join(c.dir, filepath.Join(parts...))
}

func (c *configuration) warn(format string, args ...any) {
	c.warnings = union(c.warnings, fmt.Sprintf(format, args...))
}

// member returns the member with the given ID, or nil.
func (c *configuration) member(id string) *member {
	for _, m := range c.members {
		if m.ID == id {
			return m
		}
	}
	return nil
}

func (c *configuration) nodes() (nodes []Node) {
	for _, m := range c.members {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// union appends the values that list lacks.
func union[T comparable](list []T, values ...T) []T {
	for _, value := range values {
		if !slices.Contains(list, value) {
			list = append(list, value)
		}
	}
	return list
}
