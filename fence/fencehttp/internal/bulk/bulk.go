// Package bulk reads the keys in the body of an S3 bulk delete (DeleteObjects).
//
// The body is signed, so the proxy cannot rewrite it, and the store parses it again. Parsers disagree about comments,
// CDATA, entities, encodings, prefixes and repeated elements, so this package accepts only the plain form that SDKs send.
package bulk

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
)

// children lists the child elements that each element may contain. Unlisted elements contain text.
var children = map[string][]string{
	"":       {"Delete"},
	"Delete": {"Object", "Quiet"},
	"Object": {"Key", "VersionId", "ETag", "LastModifiedTime", "Size"},
}

// prolog matches what may precede the root element.
var prolog = regexp.MustCompile(`^\x{FEFF}?\s*(<\?xml\s+version=["']1\.0["'](\s+encoding=["'](?i:utf-8)["'])?` +
	`(\s+standalone=["'](yes|no)["'])?\s*\?>)?`)

// maxMarkup limits the bytes of one tag and its text. A key has up to 1,024 bytes, or six times that if it is escaped.
// Without a limit, a tag's attributes would take many times the body's memory.
const maxMarkup = 8 << 10

// Keys returns the object keys that the body of an S3 bulk delete names. There is at least one, and none is empty.
func Keys(body []byte) ([]string, error) {
	body = body[len(prolog.Find(body)):]
	for markup := range bytes.SplitSeq(body, []byte("<")) {
		if len(markup) > maxMarkup {
			return nil, fmt.Errorf("must not have an element of over %d bytes", maxMarkup)
		}
		if bytes.HasPrefix(markup, []byte("!")) || bytes.HasPrefix(markup, []byte("?")) {
			return nil, errors.New("must be XML 1.0 in UTF-8, without comments, CDATA, a DTD or processing instructions")
		}
	}
	p := parser{decoder: xml.NewDecoder(bytes.NewReader(body))}
	if err := p.content(""); err != nil {
		return nil, err
	}
	if len(p.keys) == 0 {
		return nil, errors.New("must name at least one object")
	}
	return p.keys, nil
}

type parser struct {
	decoder *xml.Decoder
	keys    []string
}

// content reads the rest of an element, or with "" the whole document.
func (p *parser) content(element string) error {
	before := len(p.keys)
	var seen []string
	for {
		token, err := p.decoder.RawToken() // unlike Token, RawToken keeps namespace prefixes, which must be rejected
		if err == io.EOF && element == "" {
			return nil
		} else if err != nil {
			return fmt.Errorf("must be valid XML: %w", err)
		}
		switch t := token.(type) {
		case xml.StartElement:
			name := t.Name.Local
			if !isPlain(t) || !slices.Contains(children[element], name) || slices.Contains(seen, name) {
				return fmt.Errorf("has <%.40s> in the wrong place, twice, or with a prefix or an attribute", name)
			}
			if name != "Object" {
				seen = append(seen, name)
			}
			if err := p.content(name); err != nil {
				return err
			}
		case xml.CharData:
			if element == "Key" {
				p.keys = append(p.keys, string(t))
			} else if children[element] != nil && len(bytes.TrimSpace(t)) > 0 {
				return errors.New("must not have text between its elements")
			}
		case xml.EndElement:
			if t.Name != (xml.Name{Local: element}) {
				return fmt.Errorf("must be valid XML: unexpected </%.40s>", t.Name.Local)
			}
			if element == "Object" && len(p.keys) != before+1 {
				return errors.New("must have a key in each <Object>")
			}
			return nil
		}
	}
}

// isPlain reports whether a tag has no prefix, and no attribute but a default namespace.
func isPlain(t xml.StartElement) bool {
	return t.Name.Space == "" && (len(t.Attr) == 0 || len(t.Attr) == 1 && t.Attr[0].Name == xml.Name{Local: "xmlns"})
}
