// Package versioned reads and writes records: the JSON documents in which highwater apply and the recovery commands
// note their progress. Each record has its format's version in the field "version".
package versioned

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/textfile"
)

// Version is the only format version of JSON documents that [Decode] accepts, and the one that this release writes.
const Version = 1

// ErrNewer means that a record's version is above [Version]. Like every error of [Decode], its text is meant to follow the
// record's name in a message.
var ErrNewer = errors.New("was written by a newer release of highwater")

// Decode parses a JSON document into an R. It rejects a format version other than [Version], and any field that R
// lacks.
func Decode[R any](content []byte) (*R, error) {
	text, err := textfile.Decode(content) // Git may have converted the line endings
	if err != nil {
		return nil, err
	}
	var header struct {
		Version int `json:"version"`
	}
	switch err := json.Unmarshal(text, &header); {
	case err != nil:
		return nil, fmt.Errorf("is corrupt: %w", err)
	case header.Version > Version:
		return nil, ErrNewer
	case header.Version != Version:
		return nil, fmt.Errorf("is corrupt: version must be %d", Version)
	}
	decoded := new(R)
	if err := json.Unmarshal(text, decoded, json.RejectUnknownMembers(true)); err != nil {
		return nil, fmt.Errorf("is corrupt: %w", err)
	}
	return decoded, nil
}

// Encode returns the same text for equal records.
func Encode(record any) []byte {
	var text bytes.Buffer
	if err := json.MarshalWrite(&text, record, json.Deterministic(true), jsontext.WithIndent("  "), jsontext.AllowInvalidUTF8(true)); err != nil {
		panic(err)
	}
	return append(text.Bytes(), '\n')
}
