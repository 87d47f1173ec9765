package manual

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// eachPage calls check with every page below docs.
func eachPage(t *testing.T, check func(page, text string)) {
	must(t, fs.WalkDir(os.DirFS(testkit.Path(".")), "docs", func(page string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(page, ".md") {
			check(page, testkit.Read(t, page))
		}
		return err
	}))
}

func TestOnlyOnePageCopiesTheDirectoryByHand(t *testing.T) {
	eachPage(t, func(page, text string) {
		text = strings.ReplaceAll(text, "[`copy_files`](own-tooling.md", "") // a link to the function is no use of it
		if page != toolingPage && (strings.Contains(text, "copy_files") || strings.Contains(text, "scp -r")) {
			t.Errorf("%s has copy_files or scp -r, want highwater apply", page)
		}
	})
}

// A plain loop has the exit code of its last machine.
func TestLoopsFailIfTheyMissAMachine(t *testing.T) {
	loop := regexp.MustCompile(`(?s)\bfor \w+ in .*?\bdone\b[^\n]*`)
	reports := regexp.MustCompile(`\|\| exit\b|\|\| e=1; done; exit \$e\)|\|\| failed\+=`)
	checked := 0
	eachPage(t, func(page, text string) {
		for _, b := range append(testkit.ParseBlocks(text, "console"), testkit.ParseBlocks(text, "sh")...) {
			for _, command := range loop.FindAllString(b.Text, -1) {
				if !strings.Contains(command, "ssh ") && !strings.Contains(command, "scp ") {
					continue
				}
				checked++
				if !reports.MatchString(command) {
					t.Errorf("%s, %q: this loop hides a failure, want it to match %s:\n%s", page, b.Heading, reports, command)
				}
			}
		}
	})
	if checked == 0 {
		t.Error("found no loop over machines")
	}
}
