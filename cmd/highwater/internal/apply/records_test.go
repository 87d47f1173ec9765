package apply

import (
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
)

// The golden files must never change. They also fix the checksums, and the identifiers of API keys.
func TestRecordsMatchTheirGoldenFiles(t *testing.T) {
	files := setup.Files{
		settingsFile: []byte("# n1\nHIGHWATER_NODE_ID=n1\n\nHIGHWATER_PAUSED=true\nHIGHWATER_PPROF=true\n"),
		authFile:     []byte(keyLine("app") + `{"name":"ci","issuer":"https://issuer.example","subject":"job","rights":["lease:*"]}`),
	}
	w := newWorld()
	w.node("n1").have[authFile], w.Overwrite = files[authFile], []string{"n1"}
	w.revokeApp()
	checkGolden(t, "testdata/machine-v1.json", machineRecord{
		Version: recordVersion, Revision: "second", Files: checksumsOf(files), Revoked: w.decide().revoked, New: true,
	})
	checkGolden(t, "testdata/directory-v1.json", directoryRecord{
		Version: recordVersion, Revisions: []string{"first", "second"}, Formed: true, FeatureLevel: 4,
		Hosts: map[string]string{"n1": "fd00::1", "n2": "b.example"}, Adopted: map[string]checksums{"n1": checksumsOf(files)},
	})
}

func checkGolden[R directoryRecord | machineRecord](t *testing.T, path string, record R) {
	t.Helper()
	golden, err := os.ReadFile(path)
	testkit.Must(t, err)
	if got := encodeRecord(record); string(got) != string(golden) {
		t.Errorf("encodeRecord returned\n%s\nwant %s", got, path)
	}
	for _, text := range []string{string(golden), "\ufeff" + strings.ReplaceAll(string(golden), "\n", "\r\n")} {
		if got, err := decodeRecord[R]([]byte(text)); err != nil || !reflect.DeepEqual(*got, record) {
			t.Errorf("decodeRecord(%q) returned %v and %v, want %v", text, got, err, record)
		}
	}
}

func TestUnknownRecordsAreNotMisread(t *testing.T) {
	for text, newer := range map[string]bool{
		`{"version":2,"files":3}`: true, `{"version":1,"more":true}`: false, `{}`: false, ``: false, "<<<<<<< HEAD\n": false,
	} {
		if _, err := decodeRecord[machineRecord]([]byte(text)); err == nil || errors.Is(err, errNewerRecord) != newer {
			t.Errorf("decodeRecord(%q) returned %v, want an error that blames a newer release: %t", text, err, newer)
		}
	}
}

func TestPauseSurvivesACopy(t *testing.T) {
	have := setup.Files{settingsFile: []byte("HIGHWATER_NODE_ID=n1\n\n HIGHWATER_PAUSED=true")}
	want := setup.Files{settingsFile: []byte("HIGHWATER_NODE_ID=n1\nHIGHWATER_PPROF=true")}
	got := withPauseOf(have, want)
	if settings := settingsOf(got); settings["HIGHWATER_PAUSED"] != "true" || settings["HIGHWATER_PPROF"] != "true" || len(differing(got, want)) > 0 {
		t.Errorf("withPauseOf returned %q, want the new settings, the pause and the same checksum", got[settingsFile])
	}
}

func FuzzRecord(f *testing.F) {
	golden, err := os.ReadFile("testdata/machine-v1.json")
	testkit.Must(f, err)
	f.Add(golden)
	f.Fuzz(func(t *testing.T, content []byte) {
		record, err := decodeRecord[machineRecord](content)
		if err != nil {
			return
		}
		again, err := decodeRecord[machineRecord](encodeRecord(*record))
		if err != nil || again.Revision != record.Revision || len(again.Files) != len(record.Files) {
			t.Errorf("after encoding %v, decodeRecord returned %v and %v", record, again, err)
		}
	})
}

func TestLineageOfVersion1IsReadAndWrittenUnchanged(t *testing.T) {
	golden, err := os.ReadFile("testdata/lineage-v1.json")
	testkit.Must(t, err)
	h, err := decodeRecord[lineage](golden)
	testkit.Must(t, err)
	if got := encodeRecord(*h); string(got) != string(golden) || !h.Recovery.isPending() || !h.made(h.Clusters[1]) || h.made(h.Clusters[0]) {
		t.Errorf("the lineage is written as\n%s\nwant the golden file, with an unfinished recovery that has made the second cluster", got)
	}
}
