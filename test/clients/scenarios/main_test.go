// Package scenarios runs the Go, Java, Python and TypeScript clients as processes, against real clusters.
package scenarios

import (
	"flag"
	"log"
	"os"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

const patience = testkit.Patience

var must, command, run = testkit.Must, testbin.Command, testbin.Run

// scratch is a directory that lasts for all tests.
var scratch string

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "worker" {
		goWorker(os.Args[2])
		return
	}
	var err error
	if scratch, err = os.MkdirTemp("", "highwater-clients"); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(scratch)
	os.Setenv("PYTHONPATH", testkit.Path("clients/python/src"))
	os.Setenv("PYTHONUNBUFFERED", "1")
	os.Unsetenv("PYTHONDONTWRITEBYTECODE") // or each of hundreds of processes would compile the package
	_ = flag.Set("test.parallel", "4")     // the tests mostly wait; an explicit -parallel is parsed later
	m.Run()
}
