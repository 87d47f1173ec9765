package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

// configuration is what the nodes of a cluster have in common. It is stored only in their directories.
type configuration struct {
	dir, absoluteDir string

	nodes          []Node // that had a directory before this run
	initialCluster string
	urls           []string
	names          []string // of the cluster, in every certificate
	joinKey        string
}

// readConfiguration reads what earlier runs have written. The result has no nodes if there were none.
func readConfiguration(dir string) (*configuration, error) {
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	c := &configuration{dir: dir, absoluteDir: filepath.ToSlash(absolute)}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		if exists(filepath.Join(dir, entry.Name(), SettingsFile)) {
			if err := c.readNode(entry.Name()); err != nil {
				return nil, err
			}
		}
	}
	return c, nil
}

func (c *configuration) readNode(id string) error {
	path := filepath.Join(c.dir, id, SettingsFile)
	text, err := textfile.Read(path)
	if err != nil {
		return err
	}
	settings := parseSettings(string(text))
	for _, name := range []string{"NODE_ID", "HTTP_ADVERTISE", "INITIAL_CLUSTER", "JOIN", "API_KEY"} {
		if settings[name] == "" {
			return fmt.Errorf("%s: must set HIGHWATER_%s", path, name)
		}
	}
	if settings["NODE_ID"] != id {
		return fmt.Errorf("%s: must be in a directory that is named after its node, %s", path, settings["NODE_ID"])
	}
	n, err := ParseNode(id + "=" + settings["HTTP_ADVERTISE"])
	if err != nil {
		return fmt.Errorf("%s: HIGHWATER_HTTP_ADVERTISE must be HOST:PORT, not %q", path, settings["HTTP_ADVERTISE"])
	}
	names, err := certs.Hosts(filepath.Join(c.dir, id, id+".crt"))
	if err != nil {
		return err
	}
	if c.nodes == nil {
		c.initialCluster, c.joinKey, c.names = settings["INITIAL_CLUSTER"], settings["API_KEY"], names
	}
	c.names = slices.DeleteFunc(slices.Clone(c.names), func(name string) bool {
		return name == n.Host || !slices.Contains(names, name)
	})
	c.nodes = append(c.nodes, n)
	c.urls = union(c.urls, strings.Fields(strings.ReplaceAll(settings["JOIN"], ",", " "))...)
	return nil
}

// checkJoinKey fails if a new node would get an auth file or an API key that does not work.
func (c *configuration) checkJoinKey() error {
	path := filepath.Join(c.dir, authFile)
	keys, err := auth.Open(path)
	if err == nil && keys.Find(c.joinKey) == nil {
		err = fmt.Errorf("%s: must accept the API key in %s", path, filepath.Join(c.dir, c.nodes[0].ID, SettingsFile))
	}
	return hint.With(err, "copy the current files from that cluster's nodes")
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// union appends the values that list lacks.
func union(list []string, values ...string) []string {
	for _, value := range values {
		if !slices.Contains(list, value) {
			list = append(list, value)
		}
	}
	return list
}
