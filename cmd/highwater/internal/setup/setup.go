// Package setup writes the files of a secured cluster, for highwater init. It uses no network, and replaces no file.
package setup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/platform"
)

const (
	// InstallDir is where the systemd unit expects a node's files.
	InstallDir = "/etc/highwater"
	// SettingsFile is the name of a node's settings.
	SettingsFile = "highwater.env"

	operatorFile = "operator.env"
	authFile     = "keys"
	certsDir     = "certs"
	caFile       = "ca.crt"

	// The directory above and these periods are the defaults of highwater cert.
	caDays   = 3650
	nodeDays = 825
)

// Result is what Write has done, and the JSON output of highwater init.
type Result struct {
	NewCluster   bool      `json:"new_cluster"`
	Written      []Written `json:"written"`
	Unchanged    []string  `json:"unchanged"` // the given nodes that had a directory already
	OperatorFile string    `json:"operator_env"`
	AuthFile     string    `json:"auth_file"`
	// NewNames are the given names that the earlier nodes' certificates lack.
	NewNames []string `json:"new_names,omitempty"`
}

// Written is a node's new directory.
type Written struct {
	Node
	Dir string `json:"dir"`
	// InPlace means that the node runs from Dir, because it shares its machine, which has only one InstallDir.
	InPlace bool `json:"in_place"`
}

// Write gives each node that lacks one a directory in dir. The first call also creates the CA and the API keys, and
// its nodes form the cluster. Those of later calls join it. names are further hosts for the certificates.
func Write(dir string, nodes []Node, names []string) (Result, error) {
	c, err := readConfiguration(dir)
	if err != nil {
		return Result{}, fmt.Errorf("--dir: %w", err)
	}
	result, err := c.plan(nodes, names)
	if err != nil || len(result.Written) == 0 {
		return result, err
	}
	if err := c.write(result); err != nil {
		return Result{}, fmt.Errorf("--dir: %w", err)
	}
	return result, nil
}

// plan checks the nodes, and adds their addresses and the names to c.
func (c *configuration) plan(nodes []Node, names []string) (Result, error) {
	r := Result{
		NewCluster: c.nodes == nil, OperatorFile: filepath.Join(c.dir, operatorFile), AuthFile: filepath.Join(c.dir, authFile),
	}
	var members []string
	for i, n := range nodes {
		if err := n.checkBeside(nodes[:i]); err != nil {
			return r, err
		}
		if slices.Contains(c.nodes, n) {
			r.Unchanged = append(r.Unchanged, n.ID)
			continue
		}
		if err := n.checkBeside(c.nodes); err != nil {
			return r, err
		}
		inPlace := slices.ContainsFunc(slices.Concat(c.nodes, nodes), n.sharesMachineWith)
		r.Written = append(r.Written, Written{n, filepath.Join(c.dir, n.ID), inPlace})
		c.urls, members = union(c.urls, n.URL()), append(members, n.ID+"="+n.clusterAddr())
	}
	known := len(c.names)
	c.names = union(c.names, names...)
	if r.NewCluster {
		c.initialCluster = strings.Join(members, ",")
		return r, nil
	}
	r.NewNames = c.names[known:]
	return r, c.checkJoinKey()
}

// write prepares everything in a temporary directory, so that an error or a crash leaves no node with half of its files.
func (c *configuration) write(r Result) error {
	var entries []string
	if r.NewCluster {
		entries = []string{certsDir, authFile, operatorFile}
	}
	for _, n := range r.Written {
		entries = append(entries, n.ID)
	}
	for _, name := range entries {
		if path := filepath.Join(c.dir, name); exists(path) {
			return hint.With(fmt.Errorf("%s already exists", path), "a new cluster needs a new directory; "+
				"to add a node, use the one that highwater init wrote, with the other nodes' directories in it")
		}
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return err
	}
	staging, err := os.MkdirTemp(c.dir, ".init-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	shared := c.dir
	if r.NewCluster {
		shared = staging
		if err := c.writeShared(staging); err != nil {
			return err
		}
	}
	for _, n := range r.Written {
		if err := c.writeNode(filepath.Join(staging, n.ID), shared, n); err != nil {
			return err
		}
	}
	for _, name := range entries {
		if err := os.Rename(filepath.Join(staging, name), filepath.Join(c.dir, name)); err != nil {
			return err
		}
	}
	if !platform.Unix { // Windows cannot sync a directory
		return nil
	}
	return durable.SyncDir(c.dir)
}

// writeShared creates the CA, the auth file and the operator's settings, and sets c.joinKey.
func (c *configuration) writeShared(dir string) error {
	if _, err := certs.NewCA(filepath.Join(dir, certsDir), caDays); err != nil {
		return err
	}
	operatorKey, operatorLine, err := newKey("operator", "admin:*", "operate:*", "lease:*", "sequence:*")
	if err != nil {
		return err
	}
	joinKey, joinLine, err := newKey("join", "admin:*")
	if err != nil {
		return err
	}
	c.joinKey = joinKey
	return errors.Join(create(dir, authFile, operatorLine+joinLine), create(dir, operatorFile, c.operatorSettings(operatorKey)))
}

func newKey(name string, rights ...string) (key, authLine string, _ error) {
	key, line, err := auth.New(name, rights)
	if err != nil {
		return "", "", err
	}
	text, err := json.Marshal(line)
	return key, string(text) + "\n", err
}

// writeNode creates a node's directory from the CA and the auth file in shared.
func (c *configuration) writeNode(dir, shared string, n Written) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	ca, template := filepath.Join(shared, certsDir), certs.Node(n.ID, union([]string{n.Host}, c.names...), nodeDays)
	if _, err := certs.SignInto(dir, ca, n.ID, template); err != nil {
		return hint.With(err, "a new node needs the cluster's CA and its key in %s", ca)
	}
	for _, source := range []string{filepath.Join(ca, caFile), filepath.Join(shared, authFile)} {
		content, err := os.ReadFile(source)
		if err != nil {
			return err
		}
		if err := create(dir, filepath.Base(source), string(content)); err != nil {
			return err
		}
	}
	return create(dir, SettingsFile, c.nodeSettings(n))
}

// create writes a new file that only its owner can read.
func create(dir, name, content string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	return errors.Join(err, f.Sync(), f.Close())
}
