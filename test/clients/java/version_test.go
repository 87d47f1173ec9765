package java

import (
	"cmp"
	"encoding/xml"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/version"
)

func TestMavenModulesCarryTheProjectsVersion(t *testing.T) {
	modules, err := filepath.Glob(libraries + "/*/pom.xml")
	must(t, err)
	for _, file := range append(modules, libraries+"/pom.xml") {
		text, err := os.ReadFile(file)
		must(t, err)
		var pom struct {
			Own    string `xml:"version"`
			Parent string `xml:"parent>version"`
		}
		must(t, xml.Unmarshal(text, &pom))
		if got := "v" + cmp.Or(pom.Own, pom.Parent); got != version.Number {
			t.Errorf("%s has %s, want %s", file, got, version.Number)
		}
	}
}
