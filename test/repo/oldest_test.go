package repo

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/version"
)

// These files cannot read the constant, so raising it must change them too.
func TestChartAndPackageNameTheOldestRelease(t *testing.T) {
	for _, file := range []string{"helm/highwater/templates/_helpers.tpl", "helm/highwater/templates/check.yaml", "deb/postinst"} {
		if !strings.Contains(testkit.Read(t, "deploy/"+file), version.Oldest) {
			t.Errorf("deploy/%s does not name %s", file, version.Oldest)
		}
	}
}
