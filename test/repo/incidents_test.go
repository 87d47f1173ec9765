package repo

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

const incidentsPage = "docs/incidents.md"

func TestRunbooksHaveNoPipelines(t *testing.T) {
	command := regexp.MustCompile(`(?m)^\$ (?:.*\\\n)*.*`)
	blocks := testkit.Blocks(t, incidentsPage, "console")
	blocks = append(blocks, testkit.Blocks(t, "docs/operate/recovery.md", "console")...)
	blocks = append(blocks, testkit.Blocks(t, "docs/operate/upgrading.md", "console")...)
	for _, b := range blocks {
		for _, line := range command.FindAllString(b.Text, -1) {
			if strings.Contains(strings.ReplaceAll(line, "||", ""), "|") {
				t.Errorf("%q has a pipeline, in which one omission goes unnoticed: %s", b.Heading, line)
			}
		}
	}
}

func TestEveryAlertLinksToItsIncident(t *testing.T) {
	link := regexp.MustCompile(`runbook_url: https://\S+/(docs/\S+)(#\S+)`)
	alerts := strings.Split(testkit.Read(t, "docs/prometheus/alerts.yml"), "- alert: ")[1:]
	if len(alerts) == 0 {
		t.Fatal("docs/prometheus/alerts.yml has no alerts")
	}
	for _, alert := range alerts {
		if m := link.FindStringSubmatch(alert); m == nil || !slices.Contains(anchors(testkit.Read(t, m[1])), m[2]) {
			t.Errorf("%s has no runbook_url that leads to a section of the manual", strings.Fields(alert)[0])
		}
	}
}

// The tables about unhealthy and exited nodes quote messages in their first column.
func TestIncidentsQuoteExistingMessages(t *testing.T) {
	var source strings.Builder
	server := regexp.MustCompile(`^(cmd/highwater|cluster|fsm)/`)
	for name, text := range repositoryFiles(t, ".go") {
		if server.MatchString(name) && !strings.HasSuffix(name, "_test.go") {
			source.WriteString(text)
		}
	}
	// A string can continue over several lines of the source.
	said := regexp.MustCompile(`"\s*\+\s*"`).ReplaceAllString(source.String(), "")
	_, tables, _ := strings.Cut(testkit.Read(t, incidentsPage), "\n## A node is unhealthy\n")
	tables, _, _ = strings.Cut(tables, "\n## Recover from a lost quorum\n")
	cells := regexp.MustCompile(`(?m)^\|[^|]+`).FindAllString(tables, -1)
	rows := regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(strings.Join(cells, ""), -1)
	if len(rows) < 15 {
		t.Errorf("found %d quoted messages in %s, want at least 15", len(rows), incidentsPage)
	}
	for _, row := range rows {
		for part := range strings.SplitSeq(row[1], "…") {
			if part = strings.TrimSpace(part); !strings.Contains(said, strings.ReplaceAll(part, `"`, `\"`)) {
				t.Errorf("%s quotes %q, but the server's source lacks %q", incidentsPage, row[1], part)
			}
		}
	}
}
