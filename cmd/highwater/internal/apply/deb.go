package apply

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"path"
	"strconv"
	"strings"
)

// packagedBinary is where the package installs the binary.
const packagedBinary = "/usr/bin/highwater"

// deb is a Debian package.
type deb struct {
	content []byte
	// binary is the SHA-256 of its binary. If that is unknown, it is "", and every machine gets the package to judge it.
	binary string
}

// parseDeb understands the packages that scripts/release builds, which use gzip, and those without compression.
func parseDeb(content []byte) *deb {
	d := &deb{content: content}
	const headerSize = 60 // of a member of an ar archive
	rest, ok := bytes.CutPrefix(content, []byte("!<arch>\n"))
	for ok && len(rest) >= headerSize {
		name := strings.TrimRight(string(rest[:16]), "/ ")
		size, err := strconv.Atoi(strings.TrimSpace(string(rest[48:58])))
		if rest = rest[headerSize:]; err != nil || size < 0 || size > len(rest) {
			break
		}
		switch member := bytes.NewReader(rest[:size]); name {
		case "data.tar":
			d.binary = checksumOfBinary(member)
		case "data.tar.gz":
			if plain, err := gzip.NewReader(member); err == nil {
				d.binary = checksumOfBinary(plain)
			}
		}
		rest = rest[min(size+size%2, len(rest)):]
	}
	return d
}

// checksumOfBinary returns "" unless the tar archive is intact, and has the binary.
func checksumOfBinary(archive io.Reader) (checksum string) {
	for files := tar.NewReader(archive); ; {
		header, err := files.Next()
		if err == io.EOF {
			return checksum
		}
		if err == nil && path.Join("/", header.Name) == packagedBinary {
			hash := sha256.New()
			_, err = io.Copy(hash, files)
			checksum = hex.EncodeToString(hash.Sum(nil))
		}
		if err != nil {
			return ""
		}
	}
}
