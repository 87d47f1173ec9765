// Package script runs the parts of deploy/helm/recover that change data with the real binary, because CI does not run the
// tests of the chart.
package script

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
)

// local loads the script, and replaces Kubernetes with the current directory, where each claim is a subdirectory and
// each annotation a file. The pod that would set the claim $INTERRUPT aside fails.
const local = `source "$SCRIPT"
parse_arguments highwater default --yes "$@"
replicas=3 contents=
kube() { [ "$2" != persistentvolumeclaims ] || printf '%s Bound\n' data-*; }
scale() { :; }
note() { echo "$2" > "$1"; }
noted() { [ ! -e "$1" ] || cat "$1"; }
run() {
  local arguments=("${@:3}") code=0
  [ "$1 $4" != "${INTERRUPT-} set-aside" ] || fail interrupted
  output=$(HIGHWATER_DATA_DIR=$1 highwater "${arguments[@]/#\/backup/$2}" 2>&1) || code=$?
  take_result "$3" "$code"
}
choose_survivor
make_new_cluster
`

func TestRecoverChoosesAndSetsAsideWithTheBinary(t *testing.T) {
	dir := t.TempDir()
	for _, claim := range []string{"data-highwater-0", "data-highwater-1", "data-highwater-2", "backups"} {
		testkit.Must(t, os.Mkdir(filepath.Join(dir, claim), 0o700))
	}
	serveAndBackUp(t, filepath.Join(dir, "data-highwater-1"), filepath.Join(dir, "backups/daily"))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "data-highwater-2/stable.db"), []byte("corrupt"), 0o600))

	// Each run finds what the one before has left.
	for _, c := range []struct{ flags, interrupt, want string }{
		{"", "", `highwater-0: empty\nhighwater-1: cluster \w+, term [1-9]\d*, index [1-9].*highwater-2: .*a majority of the members has data`},
		{"--without-backup", "", `highwater-1 has data, which may be newer.*highwater-2 has data, which may be newer`},
		{"--survivor highwater-2", "", `highwater-2 has no data that can be read`},
		{"--survivor highwater-1", "data-highwater-2", `Recovered highwater-1: .*"leases_ended":1,"paused":true.*interrupted`},
		{"", "", `Recovered highwater-1: .*Moved the files of highwater-2 to data-highwater-2/lost\+found/highwater-.*Starting`},
		{"--from-backup backups/daily --discard-data", "data-highwater-1", `Recovered highwater-0: .*"paused":true.*interrupted`},
		{"", "", `an interrupted run was rebuilding the cluster from backups/daily`},
		{"--from-backup backups/daily", "", `Moved the files of highwater-0.*Recovered highwater-0.*Moved the files of highwater-1.*Starting`},
		{"--without-backup --discard-data", "", `highwater-1: empty\nhighwater-2: empty.*Recovered highwater-0: .*"paused":true.*Starting`},
	} {
		cmd := testbin.Command(t, nil, append([]string{"bash", "-c", local, "test"}, strings.Fields(c.flags)...)...)
		cmd.Dir, cmd.Env = dir, append(cmd.Env, "SCRIPT="+testkit.Path("deploy/helm/recover"), "INTERRUPT="+c.interrupt)
		got, err := cmd.CombinedOutput()
		if !regexp.MustCompile("(?s)"+c.want).Match(got) || (err == nil) != strings.HasSuffix(c.want, "Starting") {
			t.Fatalf("with %q, the script returned %v, and printed:\n%swant:\n%s", c.flags, err, got, c.want)
		}
	}
	if kept, _ := filepath.Glob(filepath.Join(dir, "data-*/lost+found/*/stable.db")); len(kept) != 4 {
		t.Errorf("the data that was set aside is %q, want four copies", kept)
	}
}

// bash runs commands with the script's functions, and never the real kubectl.
func bash(t *testing.T, commands string) (string, error) {
	cmd := testbin.Command(t, nil, "bash", "-c", `source "$SCRIPT"; kubectl() { echo "unexpected: kubectl $*" >&2; exit 9; }; `+commands)
	cmd.Dir, cmd.Env = t.TempDir(), append(cmd.Env, "SCRIPT="+testkit.Path("deploy/helm/recover"))
	output, err := cmd.CombinedOutput()
	return string(output), err
}

func TestRecoverRefusesAStartThatItHasUsed(t *testing.T) {
	got, err := bash(t, `try() { output=$(highwater recover-volumes check-starts ${result:+--earlier=$result} "$@" 2>&1) && code=0 || code=$?; take_result check $code; }
		try --sequence a=100; try --sequence b=5; try --sequence a=101; echo accepted; try --sequence b=5`)
	if !regexp.MustCompile(`(?s)accepted.*b=5: an earlier recovery has resumed`).MatchString(got) || err == nil {
		t.Errorf("check-starts printed %q and returned %v, want a refusal of only the last start", got, err)
	}
}

func TestRecoverContinuesOnlyWithThePausedClustersOwnSource(t *testing.T) {
	for _, c := range []struct{ isPaused, flags, want string }{
		{"true", "", "continues=1"},
		{"true", "--from-backup b/daily --discard-data", "continues=1"},
		{"true", "--from-backup b/weekly", "comes from another source"},
		{"true", "--survivor highwater-1", "comes from another source"},
		{"true", "--token-floor 7", "too late for --token-floor"},
		{"true", "--from-backup b/weekly --discard-data", "continues=."},
		{"false", "--from-backup b/daily --discard-data", "continues=."},
		{"false", "--without-backup --discard-data", "has a quorum"},
		{"false", "", "has a quorum"},
	} {
		got, _ := bash(t, `parse_arguments highwater default --yes `+c.flags+`; finish_recovery() { `+c.isPaused+`; }
			noted() { echo b/daily; }; ready=highwater-0 contents=; check_running_cluster; echo "continues=${continues-}."`)
		if !strings.Contains(got, c.want) {
			t.Errorf("paused: %s; with %q, the script printed %q, want %q", c.isPaused, c.flags, got, c.want)
		}
	}
}

// pods replaces Kubernetes with a list of pods, of which highwater-0 stays ready until the file noticed exists.
const pods = `source "$SCRIPT"
name=highwater namespace=default
kubectl() {
  case $3:$4 in
    get:pods) echo "other-0 True"; echo "highwater-1 False"; [ -e noticed ] || echo "highwater-0 True" ;;
    exec:highwater-0) health ;;
    *) echo "unexpected: $*"; exit 9 ;;
  esac
}
exec 2>&1
`

func TestRecoverAsksANodeForTheQuorum(t *testing.T) {
	for _, c := range []struct{ script, want string }{
		{"health() { echo ready; }", "continues with 'highwater-0'"},
		{"health() { touch noticed; return 1; }", "continues with ''"},
		{"health() { touch noticed; exec sleep 1h; }; exec_seconds=1", "continues with ''"},
		{"health() { exec sleep 1h; }; exec_seconds=0 notice_seconds=0", "stays ready, but: no response within 0 s\n"},
		{"health() { echo Forbidden; return 1; }; notice_seconds=0", "cannot tell whether the cluster has a quorum: highwater-0 stays ready, but: Forbidden\n"},
	} {
		cmd := exec.Command("bash", "-c", pods+c.script+`; check_quorum; echo "continues with '$ready'"`)
		cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "SCRIPT="+testkit.Path("deploy/helm/recover"))
		got, err := cmd.Output()
		if continues := strings.HasPrefix(c.want, "continues"); !strings.Contains(string(got), c.want) || continues != (err == nil) {
			t.Errorf("with %s, check_quorum printed %q and returned %v, want %q", c.script, got, err, c.want)
		}
	}
}

// quiet replaces all that main does in Kubernetes before it stops the pods.
const quiet = `read_statefulset() { replicas=3 state=untouched; }; check_quorum() { :; }; remove_pod() { :; }
stop_pods() { echo stops; exit; }; finish() { echo finishes; exit; }
kube() { :; }; run() { result= output=; }; noted() { :; }; ready=
`

func TestRecoverStopsNoPodThatHasTheOnlyCopy(t *testing.T) {
	for problem, want := range map[string]string{
		"no leader":                           "stops",
		"no response within 10 s":             "stops",
		`{"reason":"files_disappeared"}`:      "the files have disappeared in highwater-2\n",
		`{"detail":"files have disappeared"}`: "the files have disappeared in highwater-2\n", // from v0.17.0
	} {
		got, err := bash(t, quiet+`ask_pod() { [ "$*" != "highwater-2 --json" ] || echo '`+problem+`'; return 1; }
			parse_arguments highwater default --yes --from-backup b/daily --discard-data; main`)
		if !strings.Contains(got, want) || (err == nil) != (want == "stops") {
			t.Errorf("with a pod that says %q, the script printed %q and returned %v, want %q", problem, got, err, want)
		}
	}
}

func TestRecoverTellsBackupsOfOneNameApart(t *testing.T) {
	for checksum, want := range map[string]string{"01": "finishes", "02": "comes from another source"} {
		got, _ := bash(t, quiet+`scale() { :; }; finish_recovery() { :; }
			note() { echo "$2" > "$1"; }; noted() { [ ! -e "$1" ] || cat "$1"; }
			run() { result= output="daily: intact, 9 bytes, 2 records, checksum $checksum"$'\n'"cluster c1, taken at"; }
			parse_arguments highwater default --yes --from-backup b/daily
			(checksum=01 holders= survivor=highwater-0 replicas=3; verify_backup; make_new_cluster) > /dev/null
			checksum=`+checksum+` ready=highwater-0; main`)
		if !strings.Contains(got, want) {
			t.Errorf("after a rebuild from checksum 01, the script printed %q for %s, want %q", got, checksum, want)
		}
	}
}

func TestRecoverRefusesAnImageWithoutItsCommands(t *testing.T) {
	got, err := bash(t, `output=$(highwater recover-volumez 2>&1) || true; output=${output//volumez/volumes}; take_result check 2`)
	if err == nil || !strings.Contains(got, "requires an image of v0.17.0") {
		t.Errorf("for an unknown command, the script printed %q and returned %v, want it to name the release", got, err)
	}
}

// These files cannot read the constant, so raising it must change them too.
func TestChartAndPackageNameTheOldestRelease(t *testing.T) {
	for _, file := range []string{"helm/highwater/templates/_helpers.tpl", "helm/highwater/templates/check.yaml", "deb/postinst"} {
		if !strings.Contains(testkit.Read(t, "deploy/"+file), version.Oldest) {
			t.Errorf("deploy/%s does not name %s", file, version.Oldest)
		}
	}
}

func TestRecoverChecksItsFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"":                                   "pause=true",
		"--pause":                            "pause=true",
		"--no-pause":                         "pause=false",
		"--no-pause --resume":                "--no-pause cannot be combined",
		"--no-pause --sequence=a=1":          "--no-pause cannot be combined",
		"--no-pause --without-backup":        "--no-pause cannot be combined",
		"--sequence invoices":                "--sequence must be NAME=START",
		"--guard --resume":                   "--guard must be a guard's target",
		"--from-backup ./missing":            "must be a file that exists",
		"--from-backup daily":                "must be CLAIM/FILE or ./FILE",
		"--from-backup b/f --without-backup": "--without-backup cannot be combined",
		"--discard-data":                     "--discard-data requires",
	} {
		if got, _ := bash(t, `parse_arguments highwater default --yes `+flags+`; echo pause=$pause`); !strings.Contains(got, want) {
			t.Errorf("with %q, the script printed %q, want %q", flags, got, want)
		}
	}
}

func TestRecoverRetriesReadingAPodsOutput(t *testing.T) {
	got, err := bash(t, `name=highwater pod_labels= pod_fields= container_fields= volumes= mounts=
		kube() {
			case $1 in
				get) echo 0 ;;
				logs) if [ -e reset ]; then echo complete; else touch reset; echo partial; return 1; fi ;;
			esac
		}
		run '' '' version; echo "$output"`)
	if want := "complete\n"; got != want || err != nil {
		t.Errorf("after a connection was reset, run gave %q and %v, want %q", got, err, want)
	}
}

func TestRecoverSaysWhyItCannotSendABackup(t *testing.T) {
	got, err := bash(t, `name=highwater pod_labels= pod_fields= container_fields= volumes= mounts= source=/dev/null
		await() { "${@:2}"; }
		kube() {
			case $* in
				get*running*) echo yes ;;
				attach*) echo Forbidden >&2; return 1 ;;
			esac
		}
		run '' '' snapshot inspect -`)
	if want := "cannot send /dev/null to a pod: Forbidden"; !strings.Contains(got, want) || err == nil {
		t.Errorf("without permission to attach, run printed %q and returned %v, want %q", got, err, want)
	}
}

func serveAndBackUp(t *testing.T, dataDir, backup string) {
	api, peers := testkit.FreeAddr(t), testkit.FreeAddr(t)
	node := testkit.Start(t, testbin.Command(t, nil, testbin.Current(t), "serve", "--node-id=highwater-1", "--data-dir="+dataDir,
		"--http-addr="+api, "--cluster-addr="+peers, "--initial-cluster=highwater-1="+peers))
	env := []string{"HIGHWATER_ENDPOINTS=http://" + api}
	testbin.Run(t, env, testbin.Current(t), "health", "--wait="+testkit.Patience.String())
	testbin.Run(t, env, testbin.Current(t), "acquire", "invoices/1")
	testbin.Run(t, env, testbin.Current(t), "snapshot", "save", backup)
	node.Signal(t, os.Interrupt)
	node.Wait(t)
}
