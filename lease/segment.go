package lease

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strings"
)

// maxSegment is the length limit of a result of NameSegment, in bytes. Three segments fit in a name, with a prefix.
const maxSegment = 128

// NameSegment turns any text, such as a URL, into one valid segment of a name, of at most 128 bytes. Different texts
// give different segments, barring a SHA-256 collision. The Python and TypeScript clients give the same result.
//
// Bytes other than ASCII letters, digits and "-._~" are percent-encoded. If the result is empty, ".", ".." or too
// long, its first 63 bytes are followed by "=" and the SHA-256 of text in hexadecimal.
func NameSegment(text string) string {
	escaped := strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
	if escaped != "" && escaped != "." && escaped != ".." && len(escaped) <= maxSegment {
		return escaped
	}
	sum := sha256.Sum256([]byte(text))
	suffix := "=" + hex.EncodeToString(sum[:])
	return escaped[:min(len(escaped), maxSegment-len(suffix))] + suffix
}
