//go:build !windows

package stdlog_test

import (
	"log"
	"regexp"
	"testing"

	_ "github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/cluster/internal/storage/stdlog/testdata/early"
)

func TestEarlierSettingsOfTheStandardLoggerSurvive(t *testing.T) {
	early.Output.Reset()
	log.Print("hello")
	if got, want := early.Output.String(), `^app: stdlog_test.go:\d+: hello\n$`; !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("log.Print wrote %q to the application's writer, want a match of %s", got, want)
	}
}
