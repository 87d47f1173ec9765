package lostquorum

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// rescuedTerm matches the name of a backup that a recovery has saved, if the name includes the node's Raft term. The
// backup's content does not record the term.
var rescuedTerm = regexp.MustCompile(`\.term(\d+)\.backup$`)

// Backup is a file that has been verified.
type Backup struct {
	nodeapi.Backup
	Node string // the node from which this run has saved the backup, or ""

	path    string
	content []byte
	term    uint64 // if a recovery took the backup from a running node: the Raft term of that node's leader, or 0
}

// ReadBackup verifies a file on this machine.
func ReadBackup(api nodeapi.API, path string) (*Backup, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return VerifyBackup(api, path, content)
}

// VerifyBackup verifies the content of a backup. The path is only for messages.
func VerifyBackup(api nodeapi.API, path string, content []byte) (*Backup, error) {
	b, err := api.InspectBackup(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &Backup{Backup: b, path: path, content: content}, nil
}

// Checksum returns the backup's SHA-256, as Record.Backup stores it.
func (b *Backup) Checksum() string { return fmt.Sprintf("%x", sha256.Sum256(b.content)) }

// ListRescued finds the intact backups that an interrupted run has saved.
func (f *Facts) ListRescued(api nodeapi.API) {
	record, dir := f.Lineage.Recovery, f.RescueDir
	entries, _ := os.ReadDir(dir) // after an error, no backup is found, and the run asks the user for another source
	for _, entry := range entries {
		if !record.IsRepeatable() || !strings.HasPrefix(entry.Name(), record.ID) {
			continue
		}
		if b, err := ReadBackup(api, filepath.Join(dir, entry.Name())); err == nil {
			if found := rescuedTerm.FindStringSubmatch(entry.Name()); found != nil {
				b.term, _ = strconv.ParseUint(found[1], 10, 64)
			}
			f.Rescued = append(f.Rescued, b)
		}
	}
}

// rescue saves the state of each running node. It fails only if it cannot save a node whose state has no other copy.
func (r *Run) rescue(ctx context.Context) error {
	f := r.Site.Facts()
	for _, endpoint := range r.Cluster.Nodes {
		n := f.Node(endpoint.ID)
		if f.Cluster.Views[n.ID].ClusterID == "" || f.RescueDir == "" {
			continue
		}
		name, term := f.Lineage.Recovery.ID+"-"+n.ID, f.committedTerm(n)
		if term != 0 {
			name += fmt.Sprint(".term", term)
		}
		path := filepath.Join(f.RescueDir, name+".backup")
		b, err := r.takeBackup(ctx, endpoint.URL)
		if err != nil && n.Data.InMemory {
			return fmt.Errorf("no node was stopped, because the files of %s have disappeared, and it gave no backup: %s. "+
				"To give up its data, %s", n.ID, errtext.Explain(err), f.Words.GiveUpMemory)
		} else if err != nil {
			r.Progress(fmt.Sprintf("%s gave no backup, but has its files: %s", n.ID, errtext.Explain(err)))
			continue
		}
		b.path, b.Node, b.term = path, n.ID, term
		switch err := b.save(); {
		case err == nil:
			f.Rescued = append(f.Rescued, b)
			r.Progress(fmt.Sprintf("saved a backup of %s as %s", n.ID, path))
		case n.Data.InMemory:
			return fmt.Errorf("no node was stopped, because this machine cannot save a backup in %s: %w. "+
				"Keep %s running, because its memory may be the only copy of the data", f.RescueDir, err, n.ID)
		default:
			r.Progress(fmt.Sprintf("this machine cannot save a backup in %s, but %s has its files: %v", f.RescueDir, n.ID, err))
		}
	}
	return ctx.Err()
}

func (r *Run) takeBackup(ctx context.Context, url string) (*Backup, error) {
	var content bytes.Buffer
	if err := r.Cluster.API.BackUp(ctx, r.Cluster.Access, url, &content); err != nil {
		return nil, err
	}
	b, err := r.Cluster.API.InspectBackup(content.Bytes())
	return &Backup{Backup: b, content: content.Bytes()}, err
}

func (b *Backup) save() error {
	if err := os.MkdirAll(filepath.Dir(b.path), 0o700); err != nil {
		return err
	}
	return setup.WriteFile(b.path, b.content)
}

// SourceBackup returns the backup to restore, or nil if the run has yet to take that backup from a running node.
func (f *Facts) SourceBackup() *Backup {
	if f.Backup != nil || f.Rescued == nil {
		return f.Backup
	}
	return slices.MaxFunc(f.Rescued, func(a, b *Backup) int { return cmp.Compare(a.Index, b.Index) })
}
