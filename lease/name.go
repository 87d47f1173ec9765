package lease

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// MaxName is the length limit of a resource or sequence name, in bytes.
	MaxName = 512
	// MaxHolder is the length limit of a holder, in bytes.
	MaxHolder = 256
)

// CheckName validates a resource or sequence name: 1 to MaxName bytes of UTF-8 without control characters, in segments
// separated by "/". No segment may be empty, "." or "..". Names are compared byte for byte, without normalization.
// field is what an error message calls the value.
func CheckName(field, name string) error {
	if len(name) < 1 || len(name) > MaxName {
		return BadRequest(field, "must be 1 to %d bytes long, not %d", MaxName, len(name))
	}
	if err := checkText(field, name); err != nil {
		return err
	}
	for segment := range strings.SplitSeq(name, "/") {
		switch segment {
		case "":
			return BadRequest(field, "must not have an empty segment: no leading, trailing or double slash")
		case ".", "..":
			return BadRequest(field, "must not have a segment %q", segment)
		}
	}
	return nil
}

// CheckHolder validates a holder name: 1 to MaxHolder bytes of UTF-8 without control characters.
func CheckHolder(field, holder string) error {
	if len(holder) < 1 || len(holder) > MaxHolder {
		return BadRequest(field, "must be 1 to %d bytes long, not %d", MaxHolder, len(holder))
	}
	return checkText(field, holder)
}

// CheckPrefix validates a name prefix. The empty prefix matches every name.
func CheckPrefix(field, prefix string) error {
	if len(prefix) > MaxName {
		return BadRequest(field, "must be at most %d bytes long, not %d", MaxName, len(prefix))
	}
	return checkText(field, prefix)
}

func checkText(field, s string) error {
	for s != "" && ' ' <= s[0] && s[0] <= '~' { // most text is printable ASCII
		s = s[1:]
	}
	if !utf8.ValidString(s) {
		return BadRequest(field, "must be valid UTF-8")
	}
	if strings.ContainsFunc(s, unicode.IsControl) {
		return BadRequest(field, "must not have control characters")
	}
	return nil
}
