package repo

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// releasedPaths has the files below docs that a release names in its alerts, errors, SQL, units or chart, each
// with the headings that it names. Users keep those texts after an upgrade, so keep an entry while version.Oldest
// or a later release names it. A path that only a comment names needs none.
var releasedPaths = map[string][]string{
	"chaos.md": nil,
	"deploy.md": {
		"#finish-a-recovery", "#grow-the-volumes", "#rebuild-from-a-backup", "#replace-a-lost-volume", "#upgrade",
		"#workload-identity",
	},
	"deploy/highwater.service":      nil,
	"deploy/kubernetes.yaml":        nil,
	"guards/mysql.md":               nil,
	"guards/postgresql-recovery.md": {"#restore-over-a-guard", "#take-over-an-owners-guard"},
	"guards/postgresql.md":          {"#take-over-an-owners-guard"},
	"guards/verify.md":              nil,
	"incidents.md": {
		"#a-certificate-has-expired", "#a-lease-is-stuck", "#a-limit-is-reached", "#a-node-is-unhealthy",
		"#api-keys-are-refused", "#disk-problems", "#diverged-state", "#log-lines-are-dropped", "#no-leader",
		"#nodes-are-missing", "#nodes-are-paused", "#requests-fail", "#split-brain", "#the-cluster-is-slow",
		"#volumes-or-machines-were-restored-from-snapshots",
	},
	"prometheus/alerts.yml":     nil,
	"prometheus/prometheus.yml": nil,
}

func TestManualKeepsThePathsThatReleasesName(t *testing.T) {
	// Messages name sections of these pages in words, not by URL, so a link to the section's new place is enough.
	mayLink := map[string]bool{"deploy.md": true, "guards/postgresql.md": true}
	for name, fragments := range releasedPaths {
		page, err := os.ReadFile(testkit.Path("docs/" + name))
		if err != nil {
			t.Error(err)
			continue
		}
		for _, fragment := range fragments {
			linked := mayLink[name] && strings.Contains(string(page), fragment+")")
			if !linked && !slices.Contains(anchors(string(page)), fragment) {
				t.Errorf("docs/%s lacks %s, which a release names", name, fragment)
			}
		}
	}
}

func TestManualHasThePagesThatTheSourceNames(t *testing.T) {
	pages := repositoryFiles(t, ".md")
	reference := regexp.MustCompile(`\b(docs/[\w/-]+\.md)(#[\w-]+)?`)
	for _, suffix := range []string{".go", ".sql", ".yml", ".yaml", ".service", ".env"} {
		for name, text := range repositoryFiles(t, suffix) {
			if !strings.Contains(text, "docs/") {
				continue
			}
			for _, m := range reference.FindAllStringSubmatch(text, -1) {
				page, ok := pages[m[1]]
				if !ok || m[2] != "" && !slices.Contains(anchors(page), m[2]) {
					t.Errorf("%s names %s, which has moved or does not exist", name, m[0])
				}
			}
		}
	}
}
