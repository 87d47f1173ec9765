package setup

import (
	"crypto/x509"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/httpapi/auth"
)

// Baseline is what a cluster's directory of configuration files, as highwater init writes it, said about the cluster
// before a planned update of those files. Running nodes should agree with it.
type Baseline struct {
	// Members are the cluster addresses, by node ID.
	Members map[string]string
	// IDs are the nodes' IDs, by API URL.
	IDs map[string]string
	// KeyDigests are the digests of the API keys that a running node is expected to have. They cover each node's copy
	// of the auth file, which the last update wrote, and the main auth file, which the user may have edited since. A
	// node with any other digest has changes that copying the directory would undo.
	KeyDigests []string
	// CAs are the certificates in the CA file of the cluster's configuration directory. There are several while the CA
	// is being rotated.
	CAs []*x509.Certificate
	// OtherCA is the path of the CA file that operator.env names, if that file belongs to another cluster directory and
	// differs from this directory's CA file. That happens in a copy of a directory, which still names the original's
	// file. A successful connection then does not prove that the nodes use this directory's CA.
	OtherCA string
}

func (c *configuration) baseline(trustedCA string) Baseline {
	b := Baseline{Members: map[string]string{}, IDs: map[string]string{}}
	for _, m := range c.members {
		b.IDs[m.URL()] = m.ID
	}
	for _, e := range c.memberList(nil) {
		b.Members[e.id] = e.addr
	}
	for _, keys := range c.authFiles() {
		b.KeyDigests = union(b.KeyDigests, keys.Digest())
	}
	b.CAs, _ = certs.Read(c.path(certsDir, caFile))
	if isClusterCA(trustedCA) {
		trusted, _ := certs.Read(trustedCA)
		if !slices.EqualFunc(trusted, b.CAs, (*x509.Certificate).Equal) {
			b.OtherCA = trustedCA
		}
	}
	return b
}

// isClusterCA reports whether path is the CA file of a directory that highwater init wrote.
func isClusterCA(path string) bool {
	dir, ok := strings.CutSuffix(filepath.Clean(path), filepath.Join(certsDir, caFile))
	return ok && IsCluster(dir)
}

// authFiles returns the auth file and the members' copies, leaving out those that no node could have loaded.
func (c *configuration) authFiles() (files []*auth.Keys) {
	paths := []string{c.path(authFile)}
	for _, m := range c.members {
		paths = append(paths, c.path(m.ID, authFile))
	}
	for _, path := range paths {
		if keys, err := auth.Open(path); err == nil {
			files = append(files, keys)
		}
	}
	return files
}
