package rules

import (
	"errors"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

var errPlus = errors.New("must have %2B in place of +, which some services decode as a space")

// segmentCheck rejects a segment, given as sent and as decoded, that the service could take for something else.
type segmentCheck func(raw, text string) error

// decodePath splits and decodes an escaped path.
func decodePath(path string, check segmentCheck) ([]string, error) {
	segments := strings.Split(path[1:], "/")
	for i, raw := range segments {
		text, err := decodeSegment(raw, i == len(segments)-1, check)
		if err != nil {
			return nil, err
		}
		segments[i] = text
	}
	return segments, nil
}

func decodeSegment(raw string, last bool, check segmentCheck) (string, error) {
	text, err := url.PathUnescape(raw)
	switch {
	case err != nil, !utf8.ValidString(text):
		return "", errors.New("must be valid percent-encoded UTF-8")
	case text == "" && !last:
		return "", errors.New("must not have an empty segment")
	}
	return text, check(raw, text)
}

// checkPortable rejects a path segment that different services interpret differently.
func checkPortable(raw, text string) error {
	switch {
	case strings.Contains(raw, "+"):
		return errPlus
	case strings.HasSuffix(text, "."), strings.HasPrefix(text, " "), strings.HasSuffix(text, " "):
		return errors.New("must not have a segment that ends in a dot, or begins or ends with a space")
	case strings.ContainsAny(text, `/\%;?#`), strings.ContainsFunc(text, unicode.IsControl):
		return errors.New(`must not have / \ % ; ? # or a control character within a segment, encoded or not`)
	}
	return nil
}

// checkLiteral rejects a path segment that could lead to another rule's data, for example in a store that keeps objects
// as files.
func checkLiteral(_, text string) error {
	if strings.Contains(text, "/") || strings.ContainsFunc(text, unicode.IsControl) {
		return errors.New("must not have an encoded slash or a control character")
	}
	for part := range strings.SplitSeq(text, `\`) {
		if part == "." || part == ".." {
			return errors.New("must not have . or .. as a segment")
		}
	}
	return nil
}
