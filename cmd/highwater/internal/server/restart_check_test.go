package server

import (
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
)

func TestFilesThatWouldBreakARestartAreReported(t *testing.T) {
	t.Parallel()
	write := func(name, text string) func(string) error {
		return func(dir string) error { return os.WriteFile(dir+name, []byte(text), 0o600) }
	}
	for _, c := range []struct {
		setting, logged string
		damage          func(dir string) error
	}{
		{"--cluster-tls-cert", "key usage", func(dir string) error {
			template := certs.Node("n1", []string{"127.0.0.1"}, 1)
			template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
			install(t, dir, "n1", template)
			return nil
		}},
		{"--tls-cert", "has expired", func(dir string) error { reissue(t, dir, "api", -2*day, -day); return nil }},
		{"--tls-cert", "matches --tls-key", write("/api.key", "")},
		{"--cluster-tls-ca", "ca.crt", write("/ca.crt", "")},
		{"auth-file", "line 1", write("/keys", "{")},
		{"--audit-log", "logs", func(dir string) error { return os.Remove(dir + "/logs") }},
	} {
		dir := newCA(t, "n1", "api")
		line, _ := newKey(t, "a")
		s := &Config{
			NodeID: "n1", DataDir: dir, HTTPAddr: "127.0.0.1:1", ClusterAddr: "127.0.0.1:2", InitialCluster: "n1=127.0.0.1:2",
			TokenFloor: "auto", RaftTimeout: time.Second, LeaderWait: time.Second, MaxWait: time.Second,
			TLSCert: dir + "/api.crt", TLSKey: dir + "/api.key", AuthFile: dir + "/keys", AuditLog: dir + "/logs/audit",
			ClusterTLSCert: dir + "/n1.crt", ClusterTLSKey: dir + "/n1.key", ClusterTLSCA: dir + "/ca.crt",
		}
		config, configErr := s.clusterConfig()
		config.Logger = hclog.NewNullLogger()
		sources, err := s.loadTLS(&config, new(apiConfig))
		must(t, errors.Join(configErr, err, write("/keys", line)(dir), os.Mkdir(dir+"/logs", 0o700)))
		var log strings.Builder
		check := &restartCheck{config: s, sources: sources, logger: hclog.New(&hclog.LoggerOptions{Output: &log})}
		check.update()
		if check.warnings() != nil {
			t.Fatalf("intact files cause a warning: %s", &log)
		}
		must(t, c.damage(dir))
		check.update()
		check.update()
		got := strings.Join(check.warnings(), "")
		if !strings.Contains(got, "its "+c.setting+" is") || !strings.Contains(log.String(), c.logged) ||
			strings.Count(log.String(), "[WARN]") != 1 {
			t.Errorf("warning %q and log %q, want %s and one line with %q", got, &log, c.setting, c.logged)
		}
	}
}
