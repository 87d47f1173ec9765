package contract

import (
	"bytes"
	"encoding/gob"
	"encoding/json/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// This checks each request that the tests of package httpapi send, and its response.
func TestContractHoldsForEverySuccess(t *testing.T) {
	dir := t.TempDir()
	tests := exec.CommandContext(t.Context(), "go", "test", "-C", testkit.Path("httpapi"), "-count=1")
	tests.Env = append(os.Environ(), "HIGHWATER_EXCHANGES="+dir)
	testkit.Run(t, tests)
	files, err := os.ReadDir(dir)
	testkit.Must(t, err)
	for _, file := range files {
		var e testkit.Exchange
		record, err := os.ReadFile(filepath.Join(dir, file.Name()))
		testkit.Must(t, err)
		testkit.Must(t, gob.NewDecoder(bytes.NewReader(record)).Decode(&e))
		if err := conforms(e.Method, e.Target, e.Body, e.Status, e.ContentType, e.Response); err != nil {
			t.Errorf("in %s, %s %s %.80s: %v\n%d %s", e.Test, e.Method, e.Target, e.Body, err, e.Status, e.Response)
		}
	}

	doc, err := spec()
	if err != nil {
		t.Fatal(err)
	}
	for _, item := range doc.Paths.Map() {
		for _, o := range item.Operations() {
			for status := range o.Responses.Map() {
				if _, ok := seen.Load(o.OperationID + " " + status); !ok && strings.HasPrefix(status, "2") && !slices.Contains([]string{"events", "backup", "metrics"}, o.OperationID) {
					t.Errorf("no test has had %s of %s", status, o.OperationID)
				}
			}
		}
	}
	at, granted := lease.EventID{Index: 7}, time.Now()
	for _, e := range []lease.Event{
		{ID: at, Type: lease.EventGranted, Resource: "a", Token: 7, Holder: "h", At: granted},
		{ID: at, Type: lease.EventQueued, Resource: "a", Holder: "h", At: granted},
		{ID: at, Type: lease.EventRevoked, Resource: "a", Token: 7, Holder: "h", At: granted, Reason: "r", SupersededBy: 8},
	} {
		data, err := json.Marshal(wire.FromEvent(e))
		if err != nil {
			t.Fatal(err)
		}
		if err := matches(doc.Components.Schemas["Event"], string(data)); err != nil {
			t.Errorf("%s: %v", data, err)
		}
	}
}
