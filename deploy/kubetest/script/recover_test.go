// Package script checks that deploy/helm/recover understands the output of the binary. The script deletes volumes
// because of that output, and CI does not run the tests of the chart.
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

// local loads the script, and replaces Kubernetes with the current directory, where each claim is a subdirectory.
const local = `source "$SCRIPT"
name=highwater replicas=3 floor=auto force=false
kube() { if [ "$2" = persistentvolumeclaims ]; then printf 'persistentvolumeclaim/%s\n' data-*; else echo Bound; fi; }
run() {
  local arguments=("${@:3}")
  status=0
  output=$(HIGHWATER_DATA_DIR=$1 highwater "${arguments[@]/#\/backup/$2}" 2>&1) || status=$?
}
exec 2>&1
`

func TestRecoverReadsTheOutputOfTheBinary(t *testing.T) {
	dir := t.TempDir()
	for _, claim := range []string{"data-highwater-0", "data-highwater-1", "backups"} {
		testkit.Must(t, os.Mkdir(filepath.Join(dir, claim), 0o700))
	}
	serveAndBackUp(t, filepath.Join(dir, "data-highwater-1"), filepath.Join(dir, "backups/daily"))

	for _, c := range []struct{ script, want string }{
		{"check_version; echo $output", `highwater v\d+\.\d+\..*`},
		{
			"inspect_volumes; echo $members",
			`data-highwater-0: empty\ndata-highwater-1: cluster [0-9a-f]{8,}, term [1-9]\d*, entries up to [1-9]\d*\n"highwater-1"`,
		},
		{
			`{ inspect_volumes; backup=backups/daily; verify_backup; } > /dev/null; echo "${candidates/$origin/SAME}"`,
			`\d+ \d+ highwater-1 SAME\n`,
		},
		// The binary's advice for machines must not appear among the script's own.
		{"recover_volume highwater-1 ''", `\{.*"leases_ended":1\}\nRecovered highwater-1 as cluster [0-9a-f]{8,}\. .*\nTokens continue above \d{15}\. .*`},
		{
			"recover_volume highwater-0 backups --from-backup /backup/daily",
			`\{.*"frozen":.*\}\nRecovered highwater-0 as cluster [0-9a-f]{8,}\. .*\nTokens continue above \d{15}\. .*\nNever start the old cluster.*`,
		},
	} {
		cmd := testbin.Command(t, nil, "bash", "-c", local+c.script)
		cmd.Dir, cmd.Env = dir, append(cmd.Env, "SCRIPT="+testkit.Path("deploy/helm/recover"))
		if got := testkit.Run(t, cmd); !regexp.MustCompile("^" + c.want + "\n$").MatchString(got) {
			t.Errorf("%s printed:\n%swant:\n%s", c.script, got, c.want)
		}
	}
}

// pods replaces Kubernetes with a list of pods, of which highwater-0 stays ready until the file noticed exists.
const pods = `source "$SCRIPT"
name=highwater namespace=default discard=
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
		{"health() { echo ready; }", "recover: the cluster has a quorum, according to highwater-0\n"},
		{"health() { echo ready; }; discard=1", "continues with 'highwater-0'"},
		{"health() { touch noticed; return 1; }", "continues with ''"},
		{"health() { touch noticed; exec sleep 1h; }; exec_seconds=1", "continues with ''"},
		{"health() { exec sleep 1h; }; exec_seconds=0 notice_seconds=0", "stays ready, but: no response within 0 s\n"},
		{"health() { echo ready; }", "Asking highwater-0 whether the cluster has a quorum"},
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

func TestRecoverRefusesAnImageThatIsTooOld(t *testing.T) {
	for release, refused := range map[string]bool{"v0.1.0": true, "v0.14.0": true, version.Oldest: false, "v0.100.0": false, "v1.2.0": false} {
		cmd := exec.Command("bash", "-c", `source "$SCRIPT"; run() { status=0 output="highwater $0 (commit)"; }; check_version`, release)
		cmd.Env = append(os.Environ(), "SCRIPT="+testkit.Path("deploy/helm/recover"))
		got, err := cmd.CombinedOutput()
		if refused != (err != nil) || refused != strings.Contains(string(got), "requires an image of "+version.Oldest) {
			t.Errorf("for %s, check_version printed %q and returned %v, want a refusal: %t", release, got, err, refused)
		}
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

func TestRecoverPausesByDefault(t *testing.T) {
	for flag, want := range map[string]string{"": "true\n", "--pause": "true\n", "--no-pause": "false\n"} {
		cmd := exec.Command("bash", "-c", `source "$SCRIPT"; parse_arguments highwater default --yes `+flag+`; echo $pause`)
		cmd.Env = append(os.Environ(), "SCRIPT="+testkit.Path("deploy/helm/recover"))
		if got := testkit.Run(t, cmd); got != want {
			t.Errorf("with %q, pause is %q, want %q", flag, got, want)
		}
	}
}

func TestRecoverRetriesReadingAPodsOutput(t *testing.T) {
	cmd := exec.Command("bash", "-c", `source "$SCRIPT"
		name=highwater pod_labels= pod_fields= container_fields=
		kube() {
			case $1 in
				get) echo 0 ;;
				logs) if [ -e reset ]; then echo complete; else touch reset; echo partial; return 1; fi ;;
			esac
		}
		run '' '' version; echo "$status $output"`)
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "SCRIPT="+testkit.Path("deploy/helm/recover"))
	if got, want := testkit.Run(t, cmd), "0 complete\n"; got != want {
		t.Errorf("after a connection was reset, run gave %q, want %q", got, want)
	}
}

// An application that starts its own sequence unfreezes it, so the plan's list does not show which sequences are safe.
func TestRecoverWarnsOfEverySequenceWithoutAStart(t *testing.T) {
	cmd := exec.Command("bash", "-c", `source "$SCRIPT"; pause=true was_paused= name=n namespace=ns service=url; print_next_steps`)
	cmd.Env = append(os.Environ(), "SCRIPT="+testkit.Path("deploy/helm/recover"))
	advice, _, _ := strings.Cut(strings.Join(strings.Fields(testkit.Run(t, cmd)), " "), "finish-recovery --yes")
	if want := "a second time, even if the plan freezes the sequence or does not list it"; !strings.Contains(advice, want) {
		t.Errorf("before the command that finishes the recovery, the script printed %q, want %q", advice, want)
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

// Most of these errors need a damaged or half-joined node, so this test looks for them in the source.
func TestRecoverMatchesErrorsThatExist(t *testing.T) {
	phrases := regexp.MustCompile(`\*'([^']+)'\*`).FindAllStringSubmatch(testkit.Read(t, "deploy/helm/recover"), -1)
	if len(phrases) != 4 {
		t.Fatalf("the script matches %q, want four errors", phrases)
	}
	for _, phrase := range phrases {
		if !strings.Contains(testkit.Read(t, "cluster/recover.go"), phrase[1]) {
			t.Errorf("the script matches %q, which cluster/recover.go no longer has", phrase[1])
		}
	}
}
