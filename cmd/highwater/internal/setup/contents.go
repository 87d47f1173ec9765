package setup

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
)

// Files maps the slash-separated paths in a node's directory to the files' contents.
type Files map[string][]byte

// ReadNodes returns the files of each node in a cluster's directory, by ID.
func ReadNodes(dir string) (map[string]Files, error) {
	ids, err := nodeDirs(dir)
	if err != nil {
		return nil, err
	}
	nodes := map[string]Files{}
	for _, id := range ids {
		if nodes[id], err = readFiles(filepath.Join(dir, id)); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// readFiles returns the files in a node's directory. It omits hidden files, and follows links to files.
func readFiles(dir string) (Files, error) {
	files := Files{}
	return files, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		path, hidden := filepath.Join(dir, name), name != "." && strings.HasPrefix(entry.Name(), ".")
		switch {
		case hidden && entry.IsDir():
			return fs.SkipDir
		case err != nil:
			return &fs.PathError{Op: "read", Path: path, Err: err}
		case hidden:
			return nil
		}
		info, err := os.Stat(path)
		if err == nil && info.Mode().IsRegular() {
			files[name], err = os.ReadFile(path)
		}
		return err
	})
}

// NodeFiles returns the files that a node's directory has after the update, given its files before the update.
func (u *Update) NodeFiles(id string, before Files) Files {
	after := Files{}
	maps.Copy(after, before)
	for _, planned := range u.files {
		for _, f := range append([]file{planned}, planned.entries...) {
			if name, err := filepath.Rel(u.c.path(id), f.path); err == nil && f.entries == nil && filepath.IsLocal(name) {
				after[filepath.ToSlash(name)] = []byte(f.content)
			}
		}
	}
	return after
}

// AccessDuring returns how to reach the nodes while they get the update's files. The result lists the new API keys
// before the old ones, and trusts both the old and the new CAs. If the cluster's directory is a copy, its operator.env
// may still name the CA file of the original directory. The result uses the copy's own CA file instead.
func (u *Update) AccessDuring() Access {
	a, own := u.Access, u.c.path(certsDir, caFile)
	if isClusterCA(a.TLS.CA) {
		a.TLS.CA = own
	}
	a.extraCAs, _, _ = u.c.trustedCAs() // ignore the error, because Plan has already read the CA file
	a.extraCAs = append(a.extraCAs, u.Before.CAs...)
	var current []string
	if key := u.operator.get("API_KEY"); isLiteral(key) {
		current = append(current, key)
	} else if key := u.Access.APIKeys[0]; u.keys.accepts(key) {
		current = append(current, key)
	}
	for _, m := range u.c.members {
		copied, _ := certs.Read(u.c.path(m.ID, caFile)) // ignore the error: a new node has no CA file yet
		a.extraCAs, current = append(a.extraCAs, copied...), union(current, m.settings.get("API_KEY"))
	}
	a.APIKeys = slices.DeleteFunc(union(current, a.APIKeys...), func(key string) bool { return key == "" })
	return a
}

// CheckInputs fails if an editor or another command has changed a file on which the update depends.
func (u *Update) CheckInputs() error { return u.c.checkInputs() }

// WriteFile atomically replaces a file that holds no secret, or creates it.
func WriteFile(path string, content []byte) error {
	return writeAll([]file{{path: path, content: string(content), mode: 0o644}}, nil)
}
