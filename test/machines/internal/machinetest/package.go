package machinetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// Package builds the Debian package of this checkout, and returns its path.
func Package(t testing.TB) string {
	t.Helper()
	return PackageOf(t, testbin.Current(t))
}

// PackageOf is [Package] with another binary, whose "version" command must print a version.
func PackageOf(t testing.TB, binary string) string {
	t.Helper()
	return build(t, binary, func(name string) string { return testkit.Read(t, "deploy/"+name) })
}

// ReleasedPackage builds the package of a released commit, with that commit's binary, units and scripts.
func ReleasedPackage(t testing.TB, commit string) string {
	t.Helper()
	return build(t, testbin.ReleasedAt(t, commit), func(name string) string {
		return testkit.Run(t, exec.Command("git", "-C", testkit.Path("."), "show", commit+":deploy/"+name))
	})
}

// The parts of nfpm.yaml that name files.
var (
	fileSections = regexp.MustCompile(`(?m)^(?:contents|scripts):.*(?:\n(?:[ #-].*)?)*`)
	contentLine  = regexp.MustCompile(`(?m)^ *- \{src: (deb/[^,]+), dst: ([^,}]+)((?:, type: config[|a-z]*)?(?:, file_info: \{mode: 0600\})?)\}$`)
	scriptLine   = regexp.MustCompile(`(?m)^ *(?:pre|post)\w+: (deb/\w+)$`)
	// otherLine matches headings, comments, the binary, and the files that build leaves out.
	otherLine = regexp.MustCompile(`^(contents:|scripts:| *(#.*)?| *- \{src: (highwater, dst: /usr/bin/highwater\}|(completion/|\.\./manual,).*))$`)
)

// unknownEntries returns the lines of nfpm.yaml that build would otherwise skip or misread.
func unknownEntries(definition string) (lines []string) {
	for _, section := range fileSections.FindAllString(definition, -1) {
		for line := range strings.SplitSeq(section, "\n") {
			if !contentLine.MatchString(line) && !scriptLine.MatchString(line) && !otherLine.MatchString(line) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// build builds a Debian package as deploy/deb/nfpm.yaml and scripts/release do, but leaves out the manual and the
// completions. It uses dpkg-deb without compression, because nfpm takes minutes to compile and seconds to run.
func build(t testing.TB, binary string, readDeploy func(name string) string) string {
	t.Helper()
	testkit.Requires(t, "dpkg-deb")
	dir := t.TempDir()
	root, deb := filepath.Join(dir, "root"), filepath.Join(dir, "highwater.deb")
	put := func(path, mode, content string) {
		install := exec.Command("install", "-D", "--mode", mode, "/dev/stdin", filepath.Join(root, path))
		install.Stdin = strings.NewReader(content)
		testkit.Run(t, install)
	}
	testkit.Run(t, exec.Command("install", "-D", binary, filepath.Join(root, "usr/bin/highwater")))

	definition, conffiles := readDeploy("deb/nfpm.yaml"), ""
	if unknown := unknownEntries(definition); unknown != nil {
		t.Fatalf("nfpm.yaml has the entries %q, want only those that machinetest can follow", unknown)
	}
	for _, line := range contentLine.FindAllStringSubmatch(definition, -1) {
		source, path, options, mode := line[1], line[2], line[3], "644"
		if strings.Contains(options, "type: config") {
			conffiles += path + "\n"
		}
		if strings.Contains(options, "mode: 0600") {
			mode = "600"
		}
		if strings.HasSuffix(source, ".service") {
			put(path, mode, strings.ReplaceAll(readDeploy(filepath.Base(source)), "/usr/local/bin/", "/usr/bin/"))
		} else {
			put(path, mode, readDeploy(source))
		}
	}
	for _, line := range scriptLine.FindAllStringSubmatch(definition, -1) {
		put("DEBIAN/"+filepath.Base(line[1]), "755", readDeploy(line[1]))
	}
	put("DEBIAN/conffiles", "644", conffiles)
	put("DEBIAN/control", "644", fmt.Sprintf(
		"Package: highwater\nVersion: %s\nArchitecture: %sMaintainer: tests\nDepends: passwd\nDescription: a build for tests\n",
		versionOf(t, binary), testkit.Run(t, exec.Command("dpkg", "--print-architecture"))))

	testkit.Run(t, exec.Command("dpkg-deb", "--root-owner-group", "-Znone", "--build", root, deb))
	testkit.Must(t, os.RemoveAll(root))
	return deb
}

func versionOf(t testing.TB, binary string) string {
	t.Helper()
	printed := testkit.Run(t, exec.Command(binary, "version"))
	version := regexp.MustCompile(`v(\d+\.\d+\.\d+)`).FindStringSubmatch(printed)
	if version == nil {
		t.Fatalf("%s version printed %q, want a version such as v0.1.0", binary, printed)
	}
	return version[1]
}
