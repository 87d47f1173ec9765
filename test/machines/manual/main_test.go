package manual

import (
	"flag"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/highwater/highwater/internal/testkit"
)

// TestMain puts the programs that the runbooks need besides highwater on PATH.
func TestMain(m *testing.M) {
	flag.Set("test.parallel", "4") // only the default: these tests mostly wait
	testscript.Main(m, map[string]func(){"sabotage": sabotage, "application": application})
}

var must = testkit.Must
