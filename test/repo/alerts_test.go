package repo

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestEveryAlertHasATestOfItsText(t *testing.T) {
	tests := testkit.Read(t, "docs/prometheus/alerts_test.yml") + testkit.Read(t, "docs/prometheus/alerts_backup_test.yml") +
		testkit.Read(t, "docs/prometheus/alerts_proxy_test.yml")
	for _, rule := range strings.Split(testkit.Read(t, "docs/prometheus/alerts.yml"), "- alert: ")[1:] {
		if name, _, _ := strings.Cut(rule, "\n"); !strings.Contains(tests, "- alertname: "+name+"\n") {
			t.Errorf("%s has no alert_rule_test in docs/prometheus", name)
		}
	}
}
