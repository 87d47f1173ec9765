// Package textfile reads the text files that users write: auth files, secrets, certificates and rules.
package textfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/hint"
)

// Read returns the file's content as normalized by [Decode]. Errors name the file.
func Read(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := Decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// Decode converts UTF-16 with a byte order mark to UTF-8, and CRLF and CR line endings to LF. It drops a byte
// order mark at the start of any line, because concatenated files have one per part.
//
// Other bytes are unchanged, so a comment in a legacy encoding does no harm. Callers validate their own fields.
func Decode(data []byte) (text []byte, err error) {
	switch {
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}):
		data, err = fromUTF16(data, binary.LittleEndian)
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		data, err = fromUTF16(data, binary.BigEndian)
	}
	if err != nil {
		return nil, err
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	for line := range bytes.Lines(data) {
		// Reject a NUL byte, which appears if PowerShell's >> has appended UTF-16 to a UTF-8 file.
		if bytes.IndexByte(line, 0) >= 0 {
			return nil, encodingError(text, "contains a NUL byte")
		}
		text = append(text, bytes.TrimLeft(line, "\ufeff")...)
	}
	return text, nil
}

// fromUTF16 rejects malformed input: a replacement character could make two names equal.
func fromUTF16(data []byte, order binary.ByteOrder) (text []byte, err error) {
	for ; len(data) >= 2; data = data[2:] {
		r := rune(order.Uint16(data))
		if utf16.IsSurrogate(r) {
			if len(data) < 4 {
				break
			}
			data = data[2:]
			if r = utf16.DecodeRune(r, rune(order.Uint16(data))); r == utf8.RuneError {
				break
			}
		}
		text = utf8.AppendRune(text, r)
	}
	if len(data) > 0 {
		return nil, encodingError(text, "invalid UTF-16")
	}
	return text, nil
}

func encodingError(before []byte, problem string) error {
	return hint.With(fmt.Errorf("line %d: %s", lineAfter(before), problem), "save the file as UTF-8")
}

// lineAfter returns the line number of the byte that follows text.
func lineAfter(text []byte) int { return 1 + bytes.Count(text, []byte("\n")) }
