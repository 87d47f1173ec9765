package client_test

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/client"
)

// configFrom calls ConfigFromEnv with only the given variables, which are named without their prefix.
func configFrom(t *testing.T, variables map[string]string) (client.Config, error) {
	for _, name := range []string{"ENDPOINTS", "API_KEY", "API_KEY_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY"} {
		t.Setenv("HIGHWATER_"+name, variables[name])
	}
	return client.ConfigFromEnv()
}

func TestEndpointsComeFromTheEnvironment(t *testing.T) {
	for text, want := range map[string]string{
		"":                       "http://127.0.0.1:8400",
		"http://a, http://b,\r":  "http://a http://b",
		"http://a\nhttp://b":     "http://a http://b",
		`"http://a,http://b"`:    "http://a http://b",
		`"http://a", "http://b"`: "http://a http://b",
	} {
		config, err := configFrom(t, map[string]string{"ENDPOINTS": text})
		if got := strings.Join(config.Endpoints, " "); err != nil || got != want || config.GetTLS != nil {
			t.Errorf("ConfigFromEnv with %q returned %+v, %v; want only the endpoints %s", text, config, err, want)
		}
	}
}

func TestInvalidTLSVariableIsNamed(t *testing.T) {
	for set, want := range map[string]string{"TLS_CA": "TLS_CA", "TLS_CERT": "TLS_KEY", "TLS_KEY": "TLS_CERT"} {
		_, err := configFrom(t, map[string]string{set: filepath.Join(t.TempDir(), "missing")})
		if err == nil || !strings.Contains(err.Error(), "HIGHWATER_"+want) {
			t.Errorf("ConfigFromEnv with a missing file in %s returned %v, want an error about %s", set, err, want)
		}
	}
}

func TestCredentialsComeFromTheEnvironment(t *testing.T) {
	presented := make(chan string, 1)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		presented <- r.Header.Get("Authorization")
		io.WriteString(w, `{"released":true}`)
	}))
	defer server.Close()
	ca, keyFile := filepath.Join(t.TempDir(), "ca.crt"), filepath.Join(t.TempDir(), "key")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	check(t, os.WriteFile(keyFile, []byte("from-file\n"), 0o600))
	for key, want := range map[string]string{" secret\r": "Bearer secret", "": "Bearer from-file"} {
		check(t, os.WriteFile(ca, certificate, 0o600))
		config, err := configFrom(t, map[string]string{
			"ENDPOINTS": server.URL, "TLS_CA": ca, "API_KEY": key, "API_KEY_FILE": keyFile,
		})
		check(t, err)
		config.OneAttempt = true
		check(t, calls["release"](t.Context(), newClient(t, nil, config)))
		if got := <-presented; got != want {
			t.Errorf("with the API key %q, the client sent %q, want %q", key, got, want)
		}
		before := config.GetTLS()
		check(t, os.WriteFile(ca, append(certificate, certificate...), 0o600))
		if config.GetTLS() == before {
			t.Error("GetTLS returned the same configuration after the CA file had changed, want a new one")
		}
	}
}
