package main

import (
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestVerifyCAWithTheSystemRootsChecksTheName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pki(t, dir, "init", "node --id other --host other.example")
	certificate, err := tls.LoadX509KeyPair(dir+"/other.crt", dir+"/other.key")
	must(t, err)
	server, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer server.Close()
	go func() {
		for conn, err := server.Accept(); err == nil; conn, err = server.Accept() {
			io.CopyN(io.Discard, conn, 8) // PostgreSQL's SSLRequest
			io.WriteString(conn, "S")
			tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{certificate}}).Handshake()
			conn.Close()
		}
	}()
	env := []string{"SSL_CERT_FILE=" + dir + "/ca.crt", "HOME=" + dir, "PGSSLROOTCERT="}
	target := "postgres://app@" + server.Addr().String() + "/shop?sslmode=verify-ca"
	got, _ := testbin.Command(t, env, command(t), "fence", "status", target).CombinedOutput()
	if want := "cannot validate certificate for 127.0.0.1"; !strings.Contains(string(got), want) {
		t.Errorf("fence status printed %q, want %q", got, want)
	}
}
