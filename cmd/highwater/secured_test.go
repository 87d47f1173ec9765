package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/oidctest"
	"github.com/highwater/highwater/internal/testkit"
)

// secured is a cluster with TLS on both ports, API keys and audit logs.
type secured struct {
	nodes
	dir  string            // has the certificates, the auth file and the logs
	keys map[string]string // by name
	http *http.Client
}

// startSecured starts three nodes with API keys that have the given permissions.
func startSecured(t *testing.T, rights map[string]string) *secured {
	t.Helper()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	pki(t, dir, "init", "node --id n1 --host 127.0.0.1", "node --id n2 --host 127.0.0.1", "node --id n3 --host 127.0.0.1", "client --name svc-a")
	s := &secured{dir: dir, keys: map[string]string{}}
	issuer := oidctest.Start(t) // for its metrics
	identity, _ := authLine(t, "--name=pod", "--right=read:pod", "--issuer", issuer.URL, "--subject=pod")
	lines := []byte(identity)
	for name, rights := range rights {
		args := []string{"--name", name}
		for right := range strings.FieldsSeq(rights) {
			args = append(args, "--right", right)
		}
		var line string
		line, s.keys[name] = authLine(t, args...)
		lines = append(lines, line...)
	}
	must(t, os.WriteFile(file("keys"), lines, 0o600))
	s.nodes = newNodes(t, "--auth-file", file("keys"), "--log-format", "json", "--issuer-ca", issuer.CAFile)
	ca, err := setting.TLSFiles{CA: file("ca.crt")}.Load()
	must(t, err)
	s.http = &http.Client{Transport: &http.Transport{TLSClientConfig: ca}, Timeout: time.Minute}
	t.Cleanup(s.http.CloseIdleConnections)
	for i := range s.Size() {
		own := file(nodeID(i))
		s.startWith(i, append(clusterTLS(dir, i), "--audit-log", own+".audit", "--tls-cert", own+".crt", "--tls-key", own+".key")...)
	}
	for i := range s.Size() {
		c, err := client.New(client.Config{Endpoints: []string{"https://" + s.Addr(i)}, TLS: ca, OneAttempt: true})
		must(t, err)
		testkit.Eventually(t, nodeID(i)+" is ready", func() error { return c.Ready(t.Context()) })
	}
	return s
}

// open sends "METHOD /path" to node i with a key, "" for none.
func (s *secured) open(t *testing.T, i int, key, request, body string, headers ...string) *http.Response {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, "https://"+s.Addr(i)+path, strings.NewReader(body))
	must(t, err)
	if key != "" {
		r.Header.Set("Authorization", "Bearer "+s.keys[key])
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := s.http.Do(r)
	if err != nil {
		t.Fatalf("%s through %s: %v", request, nodeID(i), err)
	}
	return resp
}

func (s *secured) ask(t *testing.T, i int, key, request, body string, headers ...string) (status int, said string) {
	t.Helper()
	resp := s.open(t, i, key, request, body, headers...)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(text)
}

// This test sends unauthorized and abusive requests to every node of three, and checks what operators see.
func TestSecuredClusterRefusesAndReportsAbuse(t *testing.T) {
	s := startSecured(t, map[string]string{
		"svc-a": "lease:a/ sequence:a/", "svc-twin": "lease:a/ sequence:a/", "svc-b": "lease:b/", "ops": "operate:* read:*", "prometheus": "read:metrics",
	})
	t.Run("rights", func(t *testing.T) { s.rights(t) })
	t.Run("certificates", func(t *testing.T) { s.certificates(t) })
	t.Run("flood", func(t *testing.T) { s.flood(t) })
	t.Run("documented", func(t *testing.T) { s.documented(t) })
	t.Run("prometheus", func(t *testing.T) { s.prometheus(t) })
	t.Run("revoked", func(t *testing.T) { s.revoked(t) })
}

// rights checks that a missing permission blocks every method on every node, also in a batch, and that permission for a
// name gives no access to another API key's lease or session.
func (s *secured) rights(t *testing.T) {
	var session struct {
		Session string `json:"session"`
	}
	if _, said := s.ask(t, 0, "svc-a", "POST /v1/sessions", `{"holder":"w","ttl_ms":600000}`); json.Unmarshal([]byte(said), &session) != nil || session.Session == "" {
		t.Fatal(said)
	}
	var held struct {
		Token int64 `json:"token"`
	}
	if _, said := s.ask(t, 0, "svc-a", "POST /v1/leases/a/1", `{"holder":"w","session":"`+session.Session+`"}`); json.Unmarshal([]byte(said), &held) != nil || held.Token == 0 {
		t.Fatal(said)
	}
	token := fmt.Sprint(held.Token)
	const node = `{"id":"n9","instance":"00000000000000000000000000000001","cluster_addr":"127.0.0.1:1"}`
	// Requests for the name, and for svc-a's lease and session.
	names := []string{
		"POST /v1/leases/a/2 " + `{"holder":"w"}`, "POST /v1/leases " + `{"holder":"w","resources":["b/1","a/2"]}`,
		"GET /v1/leases/a/1 ", "GET /v1/queues/a/1 ", "GET /v1/tokens/" + token + " ", "GET /v1/leases?prefix=a/ ", "GET /v1/events?prefix=a/ ",
		"POST /v1/sequences/a/1 ", "PUT /v1/sequences/a/2 " + `{"start":1}`, "GET /v1/sequences/a/1 ", "GET /v1/sequences?prefix=a/ ",
	}
	made := []string{
		"PUT /v1/leases/a/1 " + `{"token":` + token + `}`, "DELETE /v1/leases/a/1?token=" + token + " ", "DELETE /v1/leases/a/1?force=true ",
		"POST /v1/leases/a/2 " + `{"holder":"w","session":"` + session.Session + `"}`,
		"GET /v1/sessions/" + session.Session + " ", "PUT /v1/sessions/" + session.Session + " ", "DELETE /v1/sessions/" + session.Session + " ",
		"GET /v1/leases ", "GET /v1/events ", "GET /v1/cluster/backup ", "POST /v1/cluster/restore x", "POST /v1/cluster/floor " + `{"at_least":1}`,
		"POST /v1/cluster/nodes " + node, "DELETE /v1/cluster/nodes/n3 ", "POST /v1/cluster/leader ",
	}
	batch := `{"operations":[{"op":"renew","resource":"a/1","token":` + token + `},{"op":"release","resource":"a/1","token":` + token + `}]}`
	for i := range s.Size() {
		refused := func(key string, want int, requests ...string) {
			for _, r := range requests {
				at := strings.Index(r[5:], " ") + 5
				if r[:4] == "DELE" {
					at = strings.Index(r[7:], " ") + 7
				}
				// Only the API key identifies a caller.
				if status, said := s.ask(t, i, key, r[:at], r[at+1:], "X-Forwarded-User", "svc-a", "Highwater-Caller", "svc-a", "Highwater-Node", "n1"); status != want {
					t.Errorf("%s as %q through %s: %d %s", r, key, nodeID(i), status, said)
				}
			}
		}
		refused("", http.StatusUnauthorized, append(names, made...)...)
		refused("svc-b", http.StatusForbidden, append(names, made...)...)
		refused("svc-twin", http.StatusForbidden, made...)
		for _, key := range []string{"svc-b", "svc-twin"} {
			if status, said := s.ask(t, i, key, "POST /v1/batch", batch); status != 200 || strings.Count(said, `"status":403`) != 2 {
				t.Errorf("a batch as %s through %s: %d %s", key, nodeID(i), status, said)
			}
			if _, said := s.ask(t, i, key, "GET /v1/sessions", ""); said != `{"sessions":[]}`+"\n" {
				t.Errorf("%s sees sessions through %s: %s", key, nodeID(i), said)
			}
		}
		if _, said := s.ask(t, i, "svc-twin", "GET /v1/leases/a/1", ""); !strings.Contains(said, token) || strings.Contains(said, session.Session) {
			t.Errorf("svc-twin sees %s", said)
		}
		// The same idempotency key is a different one under another API key.
		for _, key := range []string{"svc-a", "svc-twin"} {
			if status, said := s.ask(t, i, key, "POST /v1/sequences/a/"+key, "", "Idempotency-Key", "k"+nodeID(i)); status != 200 || strings.Contains(said, "replayed") {
				t.Errorf("%s: %d %s", key, status, said)
			}
		}
		if status, said := s.ask(t, i, "svc-a", "PUT /v1/leases/a/1", `{"token":`+token+`}`); status != 200 {
			t.Errorf("the holder itself through %s: %d %s", nodeID(i), status, said)
		}
	}
	if status, said := s.ask(t, 2, "ops", "DELETE /v1/leases/a/1?force=true&reason=stuck", ""); status != 200 {
		t.Errorf("an operator: %d %s", status, said)
	}
	log, err := os.ReadFile(filepath.Join(s.dir, "n3.audit"))
	must(t, err)
	var last httpapi.Change
	lines := bytes.Split(bytes.TrimSpace(log), []byte("\n"))
	must(t, json.Unmarshal(lines[len(lines)-1], &last))
	if last.Key != "ops" || last.Action != "revoke" || last.Outcome != httpapi.OutcomeApplied || int64(last.Token) != held.Token || last.Detail != "stuck" || last.Resources[0] != "a/1" {
		t.Errorf("the audit log ends with %s", lines[len(lines)-1])
	}
}

// certificates checks that a client's certificate cannot open the cluster port, and that replaced files take effect on
// both ports without a restart.
func (s *secured) certificates(t *testing.T) {
	file := func(name string) string { return filepath.Join(s.dir, name) }
	client, err := setting.TLSFiles{Cert: file("svc-a.crt"), Key: file("svc-a.key"), CA: file("ca.crt")}.Load()
	must(t, err)
	var seen wire.Cluster
	_, said := s.ask(t, 0, "ops", "GET /v1/cluster", "")
	must(t, json.Unmarshal([]byte(said), &seen))
	peers := seen.Nodes[0].ClusterAddr
	for _, sent := range []string{
		"POST /v1/leases/a/9 HTTP/1.1\r\nHost: n1\r\n\r\n",
		"HW\x01F\x00\x00\x00\x02{}", // an anonymous handshake for forwarding
	} {
		conn, err := tls.Dial("tcp", peers, client)
		must(t, err)
		io.WriteString(conn, sent)
		said, _ := io.ReadAll(conn)
		conn.Close()
		if len(said) > 0 && !strings.Contains(string(said), "is not a node's") {
			t.Errorf("the cluster port says %q to a client", said)
		}
	}

	serial := func(addr string, config *tls.Config) string {
		conn, err := tls.Dial("tcp", addr, config)
		must(t, err)
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	before := serial(s.Addr(0), client)
	for _, suffix := range []string{".crt", ".key"} {
		must(t, os.Remove(file("n1"+suffix)))
	}
	pki(t, s.dir, "node --id n1 --host 127.0.0.1")
	for name, addr := range map[string]string{"API": s.Addr(0), "cluster": peers} {
		testkit.Eventually(t, "the new certificate on the port of the "+name, func() error {
			if serial(addr, client) == before {
				return errors.New("it is the old one")
			}
			return nil
		})
	}
}

// flood checks that silent connections, endless bodies and bodies of 100 MB are refused or bounded, while renewals
// continue.
func (s *secured) flood(t *testing.T) {
	idle, slow := testkit.ByTier(t, 1_000, 1_000, 10_000), 100
	var held struct {
		Token int64 `json:"token"`
	}
	if _, said := s.ask(t, 0, "svc-a", "POST /v1/leases/a/flood", `{"holder":"w","ttl_ms":10000}`); json.Unmarshal([]byte(said), &held) != nil {
		t.Fatal(said)
	}
	renewed := make(chan error, 1)
	flooded := make(chan struct{})
	go func() {
		for n := 0; ; n++ {
			if status, said := s.ask(t, 0, "svc-a", "PUT /v1/leases/a/flood", fmt.Sprintf(`{"token":%d}`, held.Token)); status != 200 {
				renewed <- fmt.Errorf("renewal %d: %d %s", n, status, said)
				return
			}
			select {
			case <-flooded:
				renewed <- nil
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	for range idle {
		conn, err := net.Dial("tcp", s.Addr(0))
		if err != nil {
			t.Fatalf("connection %d: %v", len(conns), err)
		}
		conns = append(conns, conn)
	}
	ca, err := setting.TLSFiles{CA: filepath.Join(s.dir, "ca.crt")}.Load()
	must(t, err)
	for range slow {
		conn, err := tls.Dial("tcp", s.Addr(0), ca)
		must(t, err)
		conns = append(conns, conn)
		fmt.Fprintf(conn, "POST /v1/leases/a/slow HTTP/1.1\r\nHost: n1\r\nAuthorization: Bearer %s\r\nContent-Length: 1000\r\n\r\n{", s.keys["svc-a"])
	}
	upload := func() *http.Request {
		r, _ := http.NewRequest("POST", "https://"+s.Addr(0)+"/v1/leases/a/large", io.LimitReader(spaces{}, 100<<20))
		return r
	}
	var large sync.WaitGroup
	for range 4 {
		large.Go(func() {
			resp, err := s.http.Do(upload())
			if err != nil {
				return // the node closed the connection during the upload
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusUnauthorized {
				t.Errorf("100 MB without a key: %d", resp.StatusCode)
			}
		})
		large.Go(func() {
			r := upload()
			r.Header.Set("Authorization", "Bearer "+s.keys["svc-a"])
			resp, err := s.http.Do(r)
			if err != nil {
				return
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusRequestEntityTooLarge {
				t.Errorf("100 MB: %d", resp.StatusCode)
			}
		})
	}
	large.Wait()
	close(flooded)
	if err := <-renewed; err != nil {
		t.Error(err)
	}
}

// spaces is an endless reader.
type spaces struct{}

func (spaces) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = ' '
	}
	return len(b), nil
}

// revoked checks that an API key which is removed from the file fails on every node, and that its requests in progress
// end.
func (s *secured) revoked(t *testing.T) {
	var streams []*bufio.Scanner
	for i := range s.Size() {
		resp := s.open(t, i, "svc-b", "GET /v1/events?prefix=b/", "")
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), ": from ") {
			t.Fatalf("the stream begins with %q", lines.Text())
		}
		streams = append(streams, lines)
	}
	path := filepath.Join(s.dir, "keys")
	all, err := os.ReadFile(path)
	must(t, err)
	var left []byte
	for line := range bytes.Lines(all) {
		if !bytes.Contains(line, []byte(`"svc-b"`)) {
			left = append(left, line...)
		}
	}
	must(t, errors.Join(os.WriteFile(path+".new", left, 0o600), os.Rename(path+".new", path)))
	for i, lines := range streams {
		cut := false
		for lines.Scan() {
			cut = cut || lines.Text() == "event: cut"
		}
		if !cut {
			t.Errorf("the stream from %s was not cut: %v", nodeID(i), lines.Err())
		}
		if status, said := s.ask(t, i, "svc-b", "GET /v1/cluster", ""); status != 401 {
			t.Errorf("%s still knows the key: %d %s", nodeID(i), status, said)
		}
		if status, _ := s.ask(t, i, "svc-a", "GET /v1/cluster", ""); status != 200 {
			t.Errorf("%s has forgotten another key", nodeID(i))
		}
	}
}
