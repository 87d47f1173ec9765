package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// backupOf returns a real node's backup after one more entry.
func backupOf(t *testing.T, c *client.Client) []byte {
	t.Helper()
	var backup bytes.Buffer
	if _, err := c.Next(t.Context(), lease.NextRequest{Name: "s", Count: 1}); err != nil {
		t.Fatal(err)
	}
	must(t, c.Backup(t.Context(), &backup, false))
	return backup.Bytes()
}

// serveBackup returns the URL of a server that sends backup and then calls finish.
func serveBackup(t *testing.T, backup []byte, finish func(*http.Request)) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Write(backup)
		w.(http.Flusher).Flush()
		finish(r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func saveBackup(t *testing.T, path string, endpoints ...string) (saved []byte, warnings string) {
	t.Helper()
	var out, errs bytes.Buffer
	args := []string{"snapshot", "save", path, "--endpoints", strings.Join(endpoints, ",")}
	if code := run(t.Context(), args, &out, &errs); code != 0 {
		t.Fatalf("exit code %d: %s", code, &errs)
	}
	saved, err := os.ReadFile(path)
	must(t, err)
	return saved, errs.String()
}

func TestInterruptedBackupContinuesAtTheNextEndpoint(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Parallel()
	backup := backupOf(t, clienttest.New(t))
	frozen := serveBackup(t, backup[:100], func(r *http.Request) { <-r.Context().Done() })
	crashed := serveBackup(t, append(backup[:len(backup):len(backup)], backup...), func(*http.Request) {
		panic(http.ErrAbortHandler)
	})
	healthy := serveBackup(t, backup, func(*http.Request) {})
	saved, warnings := saveBackup(t, filepath.Join(t.TempDir(), "backup"), frozen, crashed, healthy)
	if !bytes.Equal(saved, backup) || !strings.Contains(warnings, "stopped responding") {
		t.Errorf("saved %d of %d bytes: %s", len(saved), len(backup), warnings)
	}
}

func TestBackupKeepsAFileThatItDoesNotSupersede(t *testing.T) {
	t.Parallel()
	c, dir := clienttest.New(t), t.TempDir()
	first, second, other := backupOf(t, c), backupOf(t, c), backupOf(t, clienttest.New(t))
	var previous []byte
	for i, step := range []struct {
		backup []byte
		why    string
	}{
		{first, ""}, {second, ""}, {first, "later entries"}, {other, "another cluster"},
		{first, "another cluster"}, {other, "another cluster"},
	} {
		before, _ := os.ReadDir(dir)
		saved, warnings := saveBackup(t, filepath.Join(dir, "backup"), serveBackup(t, step.backup, func(*http.Request) {}))
		if !bytes.Equal(saved, step.backup) || !strings.Contains(warnings, step.why) || step.why == "" && warnings != "" {
			t.Fatalf("step %d: %s", i, warnings)
		}
		if step.why != "" {
			name, _, _ := strings.Cut(strings.TrimPrefix(warnings, "warning: kept the previous file as "), ", because")
			after, _ := os.ReadDir(dir)
			if kept, err := os.ReadFile(name); !bytes.Equal(kept, previous) || len(after) != len(before)+1 {
				t.Errorf("step %d: the previous file is lost: %v", i, err)
			}
		}
		previous = saved
	}
}
