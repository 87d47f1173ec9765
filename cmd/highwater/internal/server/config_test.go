package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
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
			s.AuthFile, s.ClearTextKeys = filepath.Join(dir, file), true
		}
		err := s.Validate()
		if (err == nil) != (says == "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("with the keys %q: %v, want %q", file, err, says)
		}
	}
}

func TestAPIThatIsOpenToTheNetworkIsLogged(t *testing.T) {
	const exposed, open = "0.0.0.0:8400", "anyone who can connect to the API has full access"
	for _, c := range []struct {
		config Config
		level  hclog.Level
		want   string
	}{
		{Config{HTTPAddr: "127.0.0.1:8400"}, hclog.Info, ""},
		{Config{HTTPAddr: exposed, AuthFile: "keys", ClearTextKeys: true}, hclog.Info, ""},
		{Config{HTTPAddr: exposed, AuthFile: "keys", InsecureHTTP: true}, hclog.Info, "replace it with --clear-text-keys"},
		{Config{HTTPAddr: exposed, InsecureHTTP: true}, hclog.Info, open},
		{Config{HTTPAddr: exposed, InsecureHTTP: true, TLSCert: "n1.crt"}, hclog.Error, open},
	} {
		var log strings.Builder
		c.config.logExposure(hclog.New(&hclog.LoggerOptions{Level: c.level, Output: &log}))
		if got := log.String(); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v logged %q, want %q", c.config, got, c.want)
		}
	}
}
