package system

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
)

func (h *Highwater) enableTLS(ctx context.Context, dir string, nodes []*Node) error {
	if _, err := Output(ctx, dir, h.Binary, "cert", "init"); err != nil {
		return err
	}
	for _, n := range nodes {
		if _, err := Output(ctx, dir, h.Binary, "cert", "node", "--id", n.name(), "--host", "127.0.0.1"); err != nil {
			return err
		}
		cert, key := "certs/"+n.name()+".crt", "certs/"+n.name()+".key"
		n.command = append(n.command, "--tls-cert", cert, "--tls-key", key,
			"--cluster-tls-cert", cert, "--cluster-tls-key", key, "--cluster-tls-ca", "certs/ca.crt")
	}
	ca, err := os.ReadFile(filepath.Join(dir, "certs/ca.crt"))
	if err != nil {
		return err
	}
	h.tlsConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	h.tlsConfig.RootCAs.AppendCertsFromPEM(ca)
	return nil
}

func (h *Highwater) enableAPIKeys(ctx context.Context, dir string, nodes []*Node) error {
	output, err := Output(ctx, dir, h.Binary, "key", "new", "--json", "--name", holder,
		"--right", "lease:*", "--right", "sequence:*")
	if err != nil {
		return err
	}
	var generated struct {
		Key  string
		Line json.RawMessage
	}
	if err := json.Unmarshal([]byte(output), &generated); err != nil {
		return err
	}
	h.apiKey = generated.Key
	for _, n := range nodes {
		n.command = append(n.command, "--auth-file", "keys")
	}
	return os.WriteFile(filepath.Join(dir, "keys"), generated.Line, 0o600)
}
