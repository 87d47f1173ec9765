package main

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/oidctest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

const workerSubject = "system:serviceaccount:billing:worker"

// authLine returns the last line that "key new" prints, and the first.
func authLine(t *testing.T, args ...string) (line, first string) {
	t.Helper()
	var out bytes.Buffer
	if code := run(t.Context(), append([]string{"key", "new"}, args...), &out, io.Discard); code != 0 {
		t.Fatalf("%v: exit code %d", args, code)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	return lines[len(lines)-1] + "\n", lines[0]
}

func TestKeyNewPrintsOnlyTheLineOfAnIdentity(t *testing.T) {
	const want = `{"name":"a","issuer":"https://example.org","subject":"s:*","audience":"highwater","rights":["read:*"]}`
	if _, first := authLine(t, "--name=a", "--right=read:*", "--issuer=https://example.org", "--subject=s:*"); first != want {
		t.Errorf("got %s", first)
	}
}

func TestIdentityFlagsAreChecked(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "keys")
	line, _ := authLine(t, "--name=a", "--right=read:*")
	must(t, os.WriteFile(keys, []byte(line), 0o600))
	const keyNew, api = "key new --name=a --right=read:* ", " --kubernetes-api=https://127.0.0.1:1"
	serve := "serve --node-id=n1 --data-dir=" + t.TempDir()
	secured := serve + " --auth-file=" + keys
	for args, want := range map[string]string{
		keyNew + "--subject=s":                             "--issuer: is required",
		keyNew + "--audience=a":                            "--issuer: is required",
		keyNew + "--issuer=https://example.org":            "--subject: is required",
		keyNew + "--issuer=http://example.org --subject=s": "--issuer: must use https",
		serve + api:                                        "--kubernetes-api: needs --auth-file",
		secured + " --issuer-ca=" + keys:                   "--issuer-ca: must be a file of certificates",
		secured + " --kubernetes-ca=" + keys:               "--kubernetes-ca: needs --kubernetes-api",
		secured + " --kubernetes-api=http://example.org":   "--kubernetes-api: must use https",
		secured + api + " --kubernetes-token-file=" + keys: "--kubernetes-token-file: must hold",
	} {
		var out bytes.Buffer
		if code := run(t.Context(), strings.Fields(args), io.Discard, &out); code == 0 || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d: %s", args, code, &out)
		}
	}
}

// This test follows one workload through the expiry of its token, an outage of its issuer with a restart of
// every node, and the removal of its line.
func TestWorkloadIdentityOutlastsExpiryAndOutages(t *testing.T) {
	t.Parallel()
	ctx, issuer, dir := t.Context(), oidctest.Start(t), t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	replace := func(name, text string) {
		must(t, errors.Join(os.WriteFile(file("new"), []byte(text), 0o600), os.Rename(file("new"), file(name))))
	}
	identity, _ := authLine(t, "--name=billing", "--right=lease:invoices/", "--right=sequence:ids", "--quota=sessions=1",
		"--issuer", issuer.URL, "--subject=system:serviceaccount:billing:*")
	static, staticKey := authLine(t, "--name=static", "--right=lease:*")
	replace("keys", identity+static)

	// The issuer is also the API server, and demands the nodes' token.
	lasting := oidctest.Fields{"exp": time.Now().Add(24 * time.Hour).Unix()}
	own, first, second := issuer.Token("node", nil), issuer.Token(workerSubject, nil), issuer.Token(workerSubject, lasting)
	issuer.Override(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+own {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		issuer.Respond(w, r, issuer.URL, "https://127.0.0.1:1/unreachable")
	})
	n := newNodes(t, "--auth-file", file("keys"), "--audit-log=-", "--log-level=debug", "--wall-clock-offset", file("offset"),
		"--kubernetes-api", issuer.URL, "--kubernetes-ca", issuer.CAFile,
		"--kubernetes-token-file", oidctest.Project(t, t.TempDir(), own))
	connect := func(i int, config client.Config) *client.Client {
		config.Endpoints, config.RetryFor = []string{n.Endpoint(i)}, time.Minute
		c, err := client.New(config)
		must(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	refused := func(token, why string) {
		t.Helper()
		_, err := connect(0, client.Config{APIKey: token}).Get(ctx, "invoices/1")
		if e, ok := errors.AsType[*lease.Error](err); !ok || e.Code != lease.CodeUnauthenticated || !strings.Contains(e.Detail, why) {
			t.Errorf("got %v, want a 401 with %q", err, why)
		}
	}
	// follow returns the tokens of the grants that a client sees, and the error that ends its stream.
	follow := func(c *client.Client) (<-chan lease.Token, <-chan error) {
		began, grants, ended := make(chan struct{}), make(chan lease.Token, 10), make(chan error, 1)
		go func() {
			r := client.EventsRequest{Prefix: "invoices/", Types: []lease.EventType{lease.EventGranted}}
			for event, err := range c.Events(ctx, r, func(lease.EventID) { close(began) }) {
				if err != nil {
					ended <- err
					return
				}
				grants <- event.Token
			}
		}()
		select {
		case <-began:
		case err := <-ended:
			t.Fatal(err)
		}
		return grants, ended
	}
	n.start(0, 1, 2)
	n.AwaitReady(0, 1, 2)

	tokens := t.TempDir()
	worker := connect(0, client.Config{APIKeyFile: oidctest.Project(t, tokens, first)})
	grants, ended := follow(worker) // before the first grant, which a follower may apply later
	request := lease.AcquireRequest{Resource: "invoices/1", Holder: "w", TTL: time.Hour, Key: lease.Key{Text: "k"}}
	held, err := worker.Acquire(ctx, request)
	must(t, err)
	session, err := worker.CreateSession(ctx, lease.CreateSessionRequest{Holder: "w", TTL: time.Hour})
	must(t, err)
	if _, err := worker.CreateSession(ctx, lease.CreateSessionRequest{Holder: "w", TTL: time.Hour}); !errors.Is(err, lease.ErrTooBusy) {
		t.Errorf("over the quota: %v", err)
	}
	if _, err := worker.Get(ctx, "payroll/1"); !errors.Is(err, &lease.Error{Code: lease.CodeForbidden}) {
		t.Errorf("without the permission: %v", err)
	}
	wrong := []string{issuer.Token(workerSubject, oidctest.Fields{"aud": "vault"}), issuer.Token("system:serviceaccount:other:a", nil)}
	refused(wrong[0], "audience")
	refused(wrong[1], "subject")

	_, staleEnded := follow(connect(1, client.Config{APIKey: first}))

	oidctest.Project(t, tokens, second)
	replace("offset", "2h")
	refused(first, "expired")
	if err := <-staleEnded; !strings.Contains(err.Error(), "expired") {
		t.Errorf("a stream with the expired token ended with: %v", err)
	}
	continues := func() {
		t.Helper()
		for i := range n.Size() { // two of them forward
			c := connect(i, client.Config{APIKey: second})
			if again, err := c.Acquire(ctx, request); err != nil || again.Token != held.Token {
				t.Errorf("a retry through %s: %+v, %v", nodeID(i), again, err)
			}
			_, err := c.Renew(ctx, lease.RenewRequest{Resource: "invoices/1", Token: held.Token})
			must(t, err)
			_, err = c.RenewSession(ctx, lease.RenewSessionRequest{Session: session.ID})
			must(t, err)
		}
	}
	continues()

	issuer.Override(oidctest.Down)
	n.kill(0, 1, 2)
	n.start(0, 1, 2)
	n.AwaitReady(0, 1, 2)
	continues()
	other := connect(2, client.Config{APIKey: staticKey})
	if _, err := other.Renew(ctx, lease.RenewRequest{Resource: "invoices/1", Token: held.Token}); !errors.Is(err, &lease.Error{Code: lease.CodeForbidden}) {
		t.Errorf("another name renewing the lease: %v", err)
	}
	next, err := other.Acquire(ctx, lease.AcquireRequest{Resource: "invoices/2", Holder: "h", TTL: time.Hour})
	must(t, err)
	for _, want := range []lease.Token{held.Token, next.Token} {
		select {
		case token := <-grants:
			if token != want {
				t.Errorf("the stream continued with token %d, not %d", token, want)
			}
		case err := <-ended:
			t.Fatalf("the stream ended: %v", err)
		}
	}

	replace("keys", static)
	if err := <-ended; !strings.Contains(err.Error(), "no line for the token's") {
		t.Errorf("after the removal of its line, the stream ended with: %v", err)
	}
	var logs string
	testkit.Eventually(t, "the outage and the subject are logged", func() error {
		logs = n.Log(0) + n.Log(1) + n.Log(2)
		if !strings.Contains(logs, "cannot fetch an issuer's") || !strings.Contains(logs, `"key":"billing","subject":"`+workerSubject) {
			return errors.New(logs)
		}
		return nil
	})
	for _, token := range append(wrong, own, first, second) {
		for part := range strings.SplitSeq(token, ".") {
			if strings.Contains(logs, part) {
				t.Errorf("a log contains part of a token: %s", part)
			}
		}
	}
}

func TestNodeListShowsMissingSigningKeysAndUnusableFiles(t *testing.T) {
	t.Parallel()
	issuer, keys := oidctest.Start(t), t.TempDir()+"/keys"
	issuer.Override(oidctest.Down)
	identity, _ := authLine(t, "--name=a", "--right=lease:*", "--issuer", issuer.URL, "--subject=s")
	static, key := authLine(t, "--name=b", "--right=lease:*")
	write := func(text string) {
		must(t, errors.Join(os.WriteFile(keys+".new", []byte(text), 0o600), os.Rename(keys+".new", keys)))
	}
	write(identity + static)
	n := startNodes(t, "--auth-file", keys, "--issuer-ca", issuer.CAFile)
	c, err := client.New(client.Config{Endpoints: []string{n.Endpoint(0)}, APIKey: key})
	must(t, err)
	defer c.Close()
	awaitNodes := func(count int, warning string) {
		t.Helper()
		testkit.Eventually(t, warning, func() error {
			seen, err := c.Cluster(t.Context())
			var out strings.Builder
			printNodes(&out, "", seen.Nodes)
			if err == nil && strings.Count(out.String(), warning) != count {
				return errors.New(out.String())
			}
			return err
		})
	}
	awaitNodes(3, "cannot fetch the signing keys of "+issuer.URL)
	issuer.Override(nil)
	write("{")
	awaitNodes(3, "do not restart it: its auth-file is unusable, so revoked keys may still work")
	write(identity + static)
	awaitNodes(0, "do not restart")
	awaitNodes(0, "signing keys")
}
