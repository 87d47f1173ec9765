package apply

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// debOf returns a package whose last member has a name and a content. Its first has an odd size, and so is padded.
func debOf(name string, content []byte) []byte {
	const header = "%-16s%-32s%-10d`\n"
	return fmt.Appendf(nil, "!<arch>\n"+header+"2.0\n"+header+"%s", "debian-binary", "0", 3, name, "0", len(content), content)
}

func TestChecksumOfThePackagedBinary(t *testing.T) {
	files := archive(setup.Files{"./usr/bin/highwater": []byte("binary"), "./usr/share/manual": make([]byte, 4000)})
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	w.Write(files)
	w.Close()
	known := sha256Of([]byte("binary"))
	for name, c := range map[string]struct {
		deb  []byte
		want string
	}{
		"no compression":      {debOf("data.tar", files), known},
		"gzip":                {debOf("data.tar.gz/", compressed.Bytes()), known},
		"another compression": {debOf("data.tar.xz", files), ""},
		"a truncated file":    {debOf("data.tar", files)[:3000], ""},
		"a truncated member":  {debOf("data.tar", files[:3000]), ""},
		"another package":     {debOf("data.tar", archive(setup.Files{"./usr/bin/other": nil})), ""},
	} {
		if got := parseDeb(c.deb).binary; got != c.want {
			t.Errorf("%s: parseDeb found the checksum %q, want %q", name, got, c.want)
		}
	}
}

func FuzzParseDeb(f *testing.F) {
	f.Add(currentRelease.deb())
	f.Fuzz(func(t *testing.T, content []byte) {
		if d := parseDeb(content); !bytes.Equal(d.content, content) || d.binary != "" && len(d.binary) != 64 {
			t.Errorf("parseDeb(%q) returned %v, want the content and a checksum or none", content, d)
		}
	})
}
