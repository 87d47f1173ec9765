// Package version identifies this build of Highwater.
package version

import (
	"regexp"
	"runtime/debug"
)

// Number is the version of this source tree. The Helm chart and the Python and TypeScript packages carry the same
// number, and scripts/release reads it from this line.
const Number = "v0.19.0"

// commit is set by the linker in builds that do not stamp version control information: scripts/release and Docker.
var commit string

// Commit returns the hash of the commit that the binary was built from, or "" if it is unknown. The hash is
// abbreviated if it comes from a module version.
func Commit() string {
	if commit != "" {
		return commit
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		return commitOf(info)
	}
	return ""
}

// pseudoVersion matches the end of the version that "go install MODULE@COMMIT" gives an untagged commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

func commitOf(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	if m := pseudoVersion.FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	return ""
}
