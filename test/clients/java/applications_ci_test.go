//go:build !slow

package java

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
)

// In the slow tier, the comparison with the latest release runs these applications.
func TestSpringApplicationsKeepTheirBehaviour(t *testing.T) {
	testkit.Requires(t, "mvn")
	compileApplications(t, libraries, "boot4")
	env := append(applicationsOnPostgres(t), endpoints(clustertest.Single(t)))
	compareApplications(t, "boot4", env, strings.Fields(*springSeeds))
}
