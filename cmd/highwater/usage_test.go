package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// A usage error exits with 2 and changes nothing. Its message names the flag or argument, and what is allowed. DIR
// stands for a directory that does not exist yet.
func TestUsageErrorsNameTheFlag(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Parallel()
	for _, test := range []struct{ args, says string }{
		{"", `expected one of "serve", "dev"`},
		{"unheard-of", "unexpected argument unheard-of"},
		{"acquire", `expected "<name>"`},
		{"acquire ''", "must be 1 to 512 bytes"},
		{"acquire a//b", "NAME: must not have an empty segment"},
		{"acquire a/../b", `NAME: must not have a segment ".."`},
		{"acquire a --ttl 0s", "--ttl: must be 1s to 24h0m0s"},
		{"acquire a --ttl 999ms", "--ttl: must be"},
		{"acquire a --ttl 24h1ms", "--ttl: must be"},
		{"acquire a --ttl 1500us", "--ttl: must be"},
		{"acquire a --ttl 15", "--ttl: expected duration"},
		{"acquire a --wait=-1s", "--wait: must be 0s to 24h"},
		{"acquire a --wait 25h", "--wait: must be 0s to 24h"},
		{"watch --types x a", "--types"},
		{"watch --types granted,fled", "--types: must be one of granted"},
		{"watch --after 7", "--after: must be an event ID"},
		{"revoke", "<name>"},
		{"revoke a --token 0", "--token"},
		{"session renew x", "must be a session ID"},
		{"session create --ttl 1ms", "--ttl: must be 1s"},
		{"sequence start s", "<start>"},
		{"serve --node-id n1 --data-dir DIR --max-wait 2h", "--max-wait: must be from 1s to 1h"},
		{"acquire a --holder " + strings.Repeat("x", 257), "--holder: must be 1 to 256 bytes"},
		{"acquire a --unheard-of", "unknown flag --unheard-of"},
		{"fence raise sqlite:DIR/x.db --resource= --to 950", "--resource: must not be empty"},
		{"acquire a b", "unexpected argument b"},
		{"renew a", "missing flags: --token=N"},
		{"renew a --token 0", `--token: must be an integer from 1 to 999999999999999, not "0"`},
		{"renew a --token 1 --ttl 1ms", "--ttl: must be"},
		{"release a --token 1e3", "--token: must be an integer"},
		{"release a --token 1000000000000000", "--token: must be an integer"},
		{"token 01", "must be an integer"},
		{"list " + strings.Repeat("x", 513), "PREFIX: must be at most 512 bytes"},
		{"next s --count 0", "--count: must be an integer from 1 to 100000, not 0"},
		{"next s --count 100001", "--count: must be"},
		{"sequence", `expected one of "list", "start"`},
		{"get a --endpoints 127.0.0.1:8400", `endpoints: must be URLs like http://127.0.0.1:8400, not "127.0.0.1:8400"`},
		{"acquire a --ttl 0s", "--ttl: must be"},
		{"acquire a --ttl 5s --session 0123456789abcdef0123456789abcdef", "--ttl: must not be given with --session"},
		{"acquire a --session x", "must be a session ID"},
		{"acquire a --lock-delay 61s", "--lock-delay: must be whole milliseconds from 0s to 1m0s"},
		{"acquire a --metadata [1]", "--metadata: must be a JSON object of at most 4096 bytes"},
		{"lock a", "COMMAND: is required after --"},
		{"lock a --ttl 0s -- true", "--ttl: must be"},
		{"bench --mode dance", "--mode must be one of"},
		{"bench --clients 0", "--clients: must be an integer from 1"},
		{"bench --duration 0s", "--duration: must be above 0s"},
		{"bench --warm-up 11m", "--warm-up: must be 0s to 10m0s"},
		{"chaos --duration 1s", "--duration: must be 5s to 1h"},
		{"chaos --nodes 2", "--nodes: must be an integer from 3 to 9"},
		{"chaos --faults sabotage", "--faults: must be one of kill_leader,"},
		{"chaos --workloads sleep", "--workloads: must be one of leases,"},
		{"chaos --break true", "--break: requires --endpoints"},
		{"chaos --endpoints http://127.0.0.1:1 --faults pause", "--endpoints: cannot be combined with --faults"},
		{"dev --nodes 10", "--nodes: must be an integer from 1 to 9"},
		{"dev --port 0 --data-dir DIR", "--port: must not be 0 with --data-dir"},
		{"dev --port 70000", "--port: must be an integer from 0"},

		{"key new --name a", "missing flags: --right"},
		{"key new --name a --right write:*", "--right: must be VERB:PREFIX"},
		{"key new --name a --right lease:a//", `--right: prefix "a//"`},
		{"cert node --id n.1 --host h", "--id: "},
		{"cert node --id n1 --host h:80", "--host: must be a host name or an IP address without a port"},
		{"cert client --name ../a", "--name: must be a file name"},
		{"cert init --days 0", "--days: must be an integer from 1"},

		{"get a --tls-cert c", "--tls-key: is missing"},
		{"get a --tls-ca DIR/none", "--tls-ca: must be a file of certificates: open"},
		{"serve --node-id n1 --data-dir DIR --tls-key k", "--tls-cert: is missing"},
		{"serve --node-id n1 --data-dir DIR --tls-client-ca none", "--tls-client-ca: must be a file of certificates: open none"},

		{"serve", "missing flags: --data-dir=DIR, --node-id=ID"},
		{"serve --node-id n.1 --data-dir DIR", "--node-id: "},
		{"serve --node-id n1 --data-dir DIR --token-floor many", `--token-floor: must be auto or an integer from 0 to 999999999999999, not "many"`},
		{"serve --node-id n1 --data-dir DIR --raft-timeout 0s", "--raft-timeout: must be from"},
		{"serve --node-id n1 --data-dir DIR --raft-timeout 1ms", "--raft-timeout: must be from"},
		{"serve --node-id n1 --data-dir DIR --leader-wait 0s", "--leader-wait: must be above 0s"},
		{"serve --node-id n1 --data-dir DIR --log-store paper", "--log-store must be one of"},
		{"serve --node-id n1 --data-dir DIR --initial-cluster n1", "--initial-cluster: "},
		{"serve --node-id n1 --data-dir DIR --http-addr 8400", `--http-addr: must be HOST:PORT, not "8400"`},
		{"serve --node-id n1 --data-dir DIR --cluster-addr 127.0.0.1:0", "--cluster-addr: must have a port from 1 to 65535"},

		// Listening beyond loopback must be requested explicitly.
		{"serve --node-id n1 --data-dir DIR --http-addr 0.0.0.0:8400", "or pass --insecure-http"},
		{"serve --node-id n1 --data-dir DIR --http-addr :8400", "--http-addr: must be on loopback"},
		{"serve --node-id n1 --data-dir DIR --http-addr example.org:8400", "--http-addr: must be on loopback"},
		{"serve --node-id n1 --data-dir DIR --cluster-addr 10.0.0.1:8401", "or pass --insecure-cluster"},

		// An address that peers cannot dial is not advertised.
		{"serve --node-id n1 --data-dir DIR --http-addr 0.0.0.0:8400 --insecure-http", "--http-advertise: "},
		{"serve --node-id n1 --data-dir DIR --cluster-addr [::]:8401 --insecure-cluster", "--cluster-advertise: "},
		{"serve --node-id n1 --data-dir DIR --cluster-advertise 127.0.0.1:8401 --initial-cluster n1=10.0.0.1:8401,n2=10.0.0.2:8401", "--cluster-advertise: "},
		{"serve --node-id n1 --data-dir DIR --initial-cluster n1=127.0.0.1:8401,n2=10.0.0.2:8401", "--initial-cluster: "},
	} {
		t.Run(test.args, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			args := strings.Fields(strings.ReplaceAll(test.args, "DIR", dir))
			for i := range args {
				args[i] = strings.Trim(args[i], "'")
			}
			var stdout, stderr bytes.Buffer
			if code := run(t.Context(), args, &stdout, &stderr); code != exitUsage {
				t.Errorf("exit code %d, want %d", code, exitUsage)
			}
			if !strings.Contains(stderr.String(), test.says) {
				t.Errorf("it says:\n%swant: %s", stderr.String(), test.says)
			}
			if stdout.Len() > 0 {
				t.Errorf("stdout has %q", stdout.String())
			}
			if _, err := os.Stat(dir); err == nil {
				t.Error("the data directory was made")
			}
		})
	}
}

// Every flag has an environment variable, which errors name if the value came from it.
func TestEnvironmentCanSetEveryFlag(t *testing.T) {
	t.Setenv("HIGHWATER_TTL", "soon")
	var stdout, stderr bytes.Buffer
	if code := run(t.Context(), []string{"acquire", "a"}, &stdout, &stderr); code != exitUsage {
		t.Errorf("exit code %d, want %d", code, exitUsage)
	}
	if !strings.Contains(stderr.String(), "HIGHWATER_TTL") {
		t.Errorf("it says: %s", stderr.String())
	}
}

// Every variable that the manifests set is a flag of serve, or lets a client command reach the node.
func TestDeployedVariablesAreAllKnown(t *testing.T) {
	help := testkit.Run(t, exec.Command(command(t), "serve", "--help"))
	forClients := map[string]bool{"HIGHWATER_API_KEY": true, "HIGHWATER_ENDPOINTS": true, "HIGHWATER_TLS_CA": true}
	for _, file := range []string{"docker-compose.yml", "docs/deploy/kubernetes.yaml", "docs/deploy/highwater.service", "docs/operate/security.md", "docs/operate/own-tooling.md"} {
		set := regexp.MustCompile(`(?m)^ *(?:Environment=|- \{name: |- name: )?(HIGHWATER_[A-Z_]+)[:=,\n]`).FindAllStringSubmatch(testkit.Read(t, file), -1)
		if len(set) == 0 {
			t.Errorf("%s sets nothing", file)
		}
		for _, name := range set {
			if !forClients[name[1]] && !strings.Contains(help, "$"+name[1]) {
				t.Errorf("%s sets %s, which serve does not know", file, name[1])
			}
		}
	}
}
