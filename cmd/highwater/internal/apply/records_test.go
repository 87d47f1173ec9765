package apply

import (
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/versioned"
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
		Version: versioned.Version, Revision: "second", Files: checksumsOf(files), Revoked: w.decide().revoked, New: true,
	})
	checkGolden(t, "testdata/directory-v1.json", directoryRecord{
		Version: versioned.Version, Revisions: []string{"first", "second"}, Formed: true, FeatureLevel: 4,
		Hosts: map[string]string{"n1": "fd00::1", "n2": "b.example"}, Adopted: map[string]checksums{"n1": checksumsOf(files)},
	})
}

func checkGolden[R directoryRecord | machineRecord](t *testing.T, path string, record R) {
	t.Helper()
	golden, err := os.ReadFile(path)
	testkit.Must(t, err)
	if got := versioned.Encode(record); string(got) != string(golden) {
		t.Errorf("versioned.Encode returned\n%s\nwant %s", got, path)
	}
	for _, text := range []string{string(golden), "\ufeff" + strings.ReplaceAll(string(golden), "\n", "\r\n")} {
		if got, err := versioned.Decode[R]([]byte(text)); err != nil || !reflect.DeepEqual(*got, record) {
			t.Errorf("versioned.Decode(%q) returned %v and %v, want %v", text, got, err, record)
		}
	}
}

func TestUnknownRecordsAreNotMisread(t *testing.T) {
	for text, newer := range map[string]bool{
		`{"version":2,"files":3}`: true, `{"version":1,"more":true}`: false, `{}`: false, ``: false, "<<<<<<< HEAD\n": false,
	} {
		if _, err := versioned.Decode[machineRecord]([]byte(text)); err == nil || errors.Is(err, versioned.ErrNewer) != newer {
			t.Errorf("versioned.Decode(%q) returned %v, want an error that blames a newer release: %t", text, err, newer)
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
		record, err := versioned.Decode[machineRecord](content)
		if err != nil {
			return
		}
		again, err := versioned.Decode[machineRecord](versioned.Encode(*record))
		if err != nil || again.Revision != record.Revision || len(again.Files) != len(record.Files) {
			t.Errorf("after encoding %v, versioned.Decode returned %v and %v", record, again, err)
		}
	})
}

func TestEachPhaseIsStoredInTheFieldsOfVersion1(t *testing.T) {
	for fields, want := range map[string]lostquorum.Phase{
		`"source":"none","started":false,"confirmed":false,"finished":false`:                   lostquorum.Stopping,
		`"source":"none","sets_aside":true,"started":false,"confirmed":false,"finished":false`: lostquorum.Rewriting,
		`"source":"backup","survivor":"n1","started":false,"confirmed":false,"finished":false`: lostquorum.Rewriting,
		`"source":"none","started":true,"confirmed":false,"finished":false`:                    lostquorum.Started,
		`"source":"none","started":true,"confirmed":true,"finished":false`:                     lostquorum.Confirmed,
		`"source":"none","started":true,"confirmed":true,"finished":true`:                      lostquorum.Finished,
	} {
		stored := `{"version":1,"serial":1,"clusters":[],"recovery":{"id":"a",` + fields + `}}`
		h, err := versioned.Decode[lostquorum.Lineage]([]byte(stored))
		testkit.Must(t, err)
		if again := strings.Join(strings.Fields(string(versioned.Encode(h))), ""); h.Recovery.Phase != want || again != stored {
			t.Errorf("%s has the phase %d, and is written as %s; want %d, and no change", stored, h.Recovery.Phase, again, want)
		}
	}
	if _, err := versioned.Decode[lostquorum.Lineage]([]byte(`{"version":1,"recovery":{"more":true}}`)); err == nil {
		t.Error("Decode accepted a recovery with an unknown field, want an error")
	}
}

func TestLineageOfVersion1IsReadAndWrittenUnchanged(t *testing.T) {
	golden, err := os.ReadFile("testdata/lineage-v1.json")
	testkit.Must(t, err)
	h, err := versioned.Decode[lostquorum.Lineage](golden)
	testkit.Must(t, err)
	if got := versioned.Encode(*h); string(got) != string(golden) || !h.Recovery.IsPending() || !h.Made(h.Clusters[1]) || h.Made(h.Clusters[0]) {
		t.Errorf("the lineage is written as\n%s\nwant the golden file, with an unfinished recovery that has made the second cluster", got)
	}
}
