package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// With API keys the API may listen beyond loopback. An auth file without valid keys is refused.
func TestKeysOpenTheAPI(t *testing.T) {
	dir := t.TempDir()
	line, _ := newKey(t, "a")
	for name, text := range map[string]string{"good": line, "bad": "{}"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	for file, says := range map[string]string{"": "must be on loopback without --auth-file", "bad": "line 1", "none": "auth-file", "good": ""} {
		s := Config{
			NodeID: "n1", DataDir: filepath.Join(dir, "n1"), HTTPAddr: "10.0.0.1:8400", ClusterAddr: "127.0.0.1:8401", TokenFloor: "auto",
			LogStore: "wal", RaftTimeout: time.Second, LeaderWait: time.Second, MaxWait: time.Second,
		}
		if file != "" {
			s.AuthFile, s.InsecureHTTP = filepath.Join(dir, file), true // in place of TLS
		}
		err := s.Validate()
		if (err == nil) != (says == "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("with the keys %q: %v, want %q", file, err, says)
		}
	}
}
