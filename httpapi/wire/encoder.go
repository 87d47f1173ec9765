package wire

import (
	"encoding/json/jsontext"
	"strconv"

	"github.com/highwater/highwater/lease"
)

// encoder appends JSON without reflection. Each prefix is the literal text before a value, such as `,"holder":`. The
// methods whose names begin with "optional" omit a zero value together with its prefix.
type encoder []byte

func (e encoder) raw(s string) encoder { return append(e, s...) }

// text appends a JSON string. It replaces an invalid byte with U+FFFD. Names and holders never contain such a byte.
func (e encoder) text(prefix, s string) encoder {
	e, _ = jsontext.AppendQuote(e.raw(prefix), s)
	return e
}

func (e encoder) int(prefix string, n int64) encoder { return strconv.AppendInt(e.raw(prefix), n, 10) }

func (e encoder) token(prefix string, t lease.Token) encoder { return e.int(prefix, int64(t)) }

func (e encoder) optionalText(prefix, s string) encoder {
	if s == "" {
		return e
	}
	return e.text(prefix, s)
}

func (e encoder) optionalInt(prefix string, n int64) encoder {
	if n == 0 {
		return e
	}
	return e.int(prefix, n)
}

// optionalMetadata copies the value unchecked, because the acquire validated it.
func (e encoder) optionalMetadata(value jsontext.Value) encoder {
	if len(value) == 0 {
		return e
	}
	return append(e.raw(`,"metadata":`), value...)
}

// end closes an object, after adding "replayed":true if replayed is set.
func (e encoder) end(replayed bool) []byte {
	if replayed {
		e = e.raw(`,"replayed":true`)
	}
	return append(e, '}')
}

// appendList appends a JSON array.
func appendList[T any](e encoder, prefix string, all []T, appendOne func(T, []byte) []byte) encoder {
	e = append(e.raw(prefix), '[')
	for i := range all {
		if i > 0 {
			e = append(e, ',')
		}
		e = appendOne(all[i], e)
	}
	return append(e, ']')
}
