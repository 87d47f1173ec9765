package server

import (
	"encoding/json/v2"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/testkit"
)

// fakeAPIServer refuses requests while forbidden is set. test/kubernetes/chart tests the record on a real one.
type fakeAPIServer struct {
	forbidden atomic.Bool
	requests  atomic.Int64
	owners    atomic.Pointer[[]ownerReference] // of the ConfigMap
	labels    atomic.Pointer[map[string]string]
}

func (s *fakeAPIServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	var object struct {
		Metadata struct {
			Owners []ownerReference  `json:"ownerReferences"`
			Labels map[string]string `json:"labels"`
		} `json:"metadata"`
	}
	if s.forbidden.Load() || r.Header.Get("Authorization") != "Bearer secret" {
		w.WriteHeader(http.StatusForbidden)
	} else if r.URL.Path == "/api/v1/namespaces/locks/configmaps/my-locks-formed" && json.UnmarshalRead(r.Body, &object) == nil {
		s.labels.Store(&object.Metadata.Labels)
		s.owners.Store(&object.Metadata.Owners)
	}
	fmt.Fprintf(w, `{"metadata": {"uid": "uid of %s"}, "spec": {"selector": {"matchLabels": {"of": "%[1]s"}}}}`, path.Base(r.URL.Path))
}

func (s *fakeAPIServer) newRecord(t *testing.T) *formedRecord {
	server, dir := httptest.NewTLSServer(s), t.TempDir()
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, content := range map[string]string{"namespace": "locks", "token": "secret\n", "ca.crt": string(ca)} {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	return &formedRecord{api: server.URL, pod: "my-locks-12", credentials: dir, logger: hclog.NewNullLogger()}
}

func TestReadyNodeWarnsUntilItHasRecordedThatTheClusterHasFormed(t *testing.T) {
	var api fakeAPIServer
	api.forbidden.Store(true)
	record, polls := api.newRecord(t), 0
	go record.keep(t.Context(), func() error {
		if api.requests.Load() > 0 || record.warnings() != nil {
			t.Error("the node wrote or warned before it was ready")
		}
		if polls++; polls == 1 {
			return errors.New("no leader")
		}
		return nil
	})
	testkit.Until(t, "a refusal and a warning", func() bool { return api.requests.Load() > 0 && record.warnings() != nil })

	api.forbidden.Store(false)
	testkit.Until(t, "the warning to end", func() bool { return record.warnings() == nil })
	want := []ownerReference{
		{"apps/v1", "StatefulSet", "my-locks", "uid of my-locks"},
		{"v1", "PersistentVolumeClaim", "data-my-locks-12", "uid of data-my-locks-12"},
	}
	if got := api.owners.Load(); got == nil || !slices.Equal(*got, want) {
		t.Errorf("the record has the owners %v, want %v", got, want)
	}
	if got := *api.labels.Load(); got["of"] != "my-locks" {
		t.Errorf("the record has the labels %v, want those of the StatefulSet's selector", got)
	}
}

func TestWaitingNodeAddsItsClaimToTheRecordWithoutAWarning(t *testing.T) {
	var api fakeAPIServer
	api.forbidden.Store(true)
	record := api.newRecord(t)
	record.formed = true
	go record.keep(t.Context(), func() error { return errors.New("the data directory is empty") })
	testkit.Until(t, "a refusal", func() bool { return api.requests.Load() > 0 })
	if got := record.warnings(); got != nil {
		t.Errorf("a node with --formed warns %q, want no warning", got)
	}
	api.forbidden.Store(false)
	testkit.Until(t, "the record", func() bool { return api.owners.Load() != nil })
}

func TestNodeThatMayNotRecordWarnsUntilItHasFormed(t *testing.T) {
	for _, formed := range []bool{false, true} {
		record := &formedRecord{api: recordManually, formed: formed}
		record.keep(t.Context(), func() error { return nil })
		if got := record.warnings(); (got == nil) != formed {
			t.Errorf("with --formed=%t, the warnings are %q", formed, got)
		}
	}
}

func TestRecordFormedNeedsAPodAndHTTPS(t *testing.T) {
	for _, c := range []struct{ id, api, want string }{
		{"n1", "https://api.invalid", "StatefulSet's pod"},
		{"locks-0", "http://api.invalid", "https"},
		{"locks-0", "true", "--record-formed"},
	} {
		err := (&Config{NodeID: c.id, RecordFormed: c.api}).checkRecordFormed()
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with --record-formed=%s: got %v, want an error with %q", c.id, c.api, err, c.want)
		}
	}
}
