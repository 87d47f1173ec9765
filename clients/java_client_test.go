//go:build java

package clients

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
)

// TestJavaClientSurvivesFaults runs the client's JUnit tests that need servers.
func TestJavaClientSurvivesFaults(t *testing.T) {
	t.Parallel()
	javaClasspath(t) // compiles them
	c, files := startCluster(t, 1), t.TempDir()
	c.startTLSGateway(files+"/old", "127.0.0.1", tls.VersionTLS12)
	c.startTLSGateway(files+"/new", "127.0.0.1", tls.VersionTLS13)
	c.startTLSGateway(files+"/misnamed", "other.test", tls.VersionTLS13)
	c.startTLSGateway(files+"/sni", "localhost", tls.VersionTLS13)
	writeKeyFormats(t, files+"/formats")
	out := run(t, []string{c.via(0), "TLS_FILES=" + files}, "mvn", "-B", "-ntp", "-f", scratch+"/java/pom.xml",
		"-pl", "highwater-client", "surefire:test", "-DexcludedGroups=", "-Dgroups=servers")
	if !regexp.MustCompile(`(?m)Tests run: [1-9]\d*, Failures: 0, Errors: 0, Skipped: 0$`).MatchString(out) {
		t.Errorf("tests were skipped, or none ran:\n%s", out)
	}
}

// startTLSGateway starts a proxy that requires a client certificate and closes each connection. It writes its URL, its
// new CA and a client's files to dir. For the host localhost, it requires SNI.
func (c *cluster) startTLSGateway(dir, host string, protocol uint16) {
	t, highwater := c.t, testbin.Current(c.t)
	run(t, nil, highwater, "cert", "init", "--dir", dir)
	run(t, nil, highwater, "cert", "node", "--dir", dir, "--id", "n1", "--host", host)
	run(t, nil, highwater, "cert", "client", "--dir", dir, "--name", "app")
	pair, err := tls.LoadX509KeyPair(dir+"/n1.crt", dir+"/n1.key")
	must(t, err)
	ca, err := os.ReadFile(dir + "/ca.crt")
	must(t, err)
	gateway := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Authorization")
		w.Header().Set("Padding", strings.Repeat("x", 50_000)) // spans several TLS records
		c.proxy().ServeHTTP(w, r)
	}))
	gateway.TLS = &tls.Config{
		Certificates: []tls.Certificate{pair}, MaxVersion: protocol,
		ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
	}
	gateway.TLS.ClientCAs.AppendCertsFromPEM(ca)
	gateway.TLS.VerifyConnection = func(state tls.ConnectionState) error {
		if host == "localhost" && state.ServerName != host {
			return fmt.Errorf("the server name is %q, want %q", state.ServerName, host)
		}
		return nil
	}
	gateway.Config.SetKeepAlivesEnabled(false)
	gateway.Config.ErrorLog = log.New(io.Discard, "", 0)
	gateway.StartTLS()
	t.Cleanup(gateway.Close)
	url := gateway.URL
	if host == "localhost" {
		url = strings.Replace(url, "127.0.0.1", host, 1)
	}
	must(t, os.WriteFile(dir+"/url", []byte(url), 0o600))
}

// writeKeyFormats writes a file with a certificate and its TLS key for each of PKCS #1, SEC 1 and PKCS #8.
func writeKeyFormats(t *testing.T, dir string) {
	must(t, os.Mkdir(dir, 0o700))
	write := func(name, label string, key crypto.Signer, encoded []byte) {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now()}
		cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		must(t, err)
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: encoded})...)
		must(t, os.WriteFile(dir+"/"+name, text, 0o600))
	}
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	write("rsa", "RSA PRIVATE KEY", rsaKey, x509.MarshalPKCS1PrivateKey(rsaKey))

	ecKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	encoded, err := x509.MarshalECPrivateKey(ecKey)
	must(t, err)
	write("ec", "EC PRIVATE KEY", ecKey, encoded)

	edKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	encoded, err = x509.MarshalPKCS8PrivateKey(edKey)
	must(t, err)
	write("ed25519", "PRIVATE KEY", edKey, encoded)
}

func TestJavaClientThatReconnectsTooLateStepsDownAndIsFenced(t *testing.T) {
	t.Parallel()
	java, c := languages(t)[0], startCluster(t, 1)
	url, db := startPostgres(t)
	_, err := db.Exec(payments)
	must(t, err)
	guardPayments(t, url)
	pay := func(token, amount string) error {
		_, err := db.Exec("SELECT fence.enter('invoices/a', " + token + "); INSERT INTO payments VALUES ('a', " + amount + ")")
		return err
	}
	network := startRelay(t, c.Addr(0))
	j := job{Resources: []string{"invoices/a"}, TTLMS: ttl.Milliseconds(), WaitMS: -1}
	leader := java.start(t, j, endpoints(network.url))
	old := leader.expect("held")
	must(t, pay(old, "1"))

	network.cutOff()
	successor := java.start(t, j, c.via(0))
	must(t, pay(successor.expect("held"), "2"))
	network.down.Store(false)
	leader.expect("error lease-lost")
	if err := pay(old, "3"); err == nil || !strings.Contains(err.Error(), "TF001") {
		t.Errorf("the late write got %v, want TF001", err)
	}
	successor.finish()
}

func TestJavaClientThatFreezesLeavesTheQueueAndReturns(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	waiters := c.enqueue("queue", job{}, c.via(0))
	waiters.pause()
	c.awaitWaiters("queue", 0)
	waiters.signal(syscall.SIGCONT)
	c.awaitWaiters("queue", 1)
	c.handOver("queue", waiters)
}

func TestJavaClientAsksToUpgradeANodeWithoutPools(t *testing.T) {
	t.Parallel()
	c := launch(t, testbin.Released(t), 1)
	d := driver{t, c, startDriver(t, c, javaCommand(t, "Driver", "real")...)}
	for field, i := range map[string]instruction{"limit": {ID: "a", Limit: 2}, "min_hold_ms": {ID: "a", MinHoldMS: 1000}} {
		d.start(i)
		d.await("granted", "a", "error refused "+field+" requires feature level 3")
	}
}

// The libraries must be in the local Maven repository, where scripts/check-java installs them.
func TestJavaProjectOutsideTheCheckoutHoldsALease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/java-project")))
	run(t, nil, "mvn", "-B", "-q", "-f", dir, "-Dhighwater.version="+version.Number[1:],
		"compile", "dependency:copy-dependencies")
	classpath := dir + "/target/classes:" + dir + "/target/dependency/*"
	out := run(t, nil, "java", "-cp", classpath, "Main", startCluster(t, 1).Endpoints()[0])
	if token, err := strconv.ParseInt(strings.TrimSpace(out), 10, 64); err != nil || token <= 0 {
		t.Errorf("printed %q, want a token", out)
	}
}
