package cluster

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/cespare/xxhash/v2"
)

// FuzzBackupHeader takes its input as a whole file, and as the JSON of a header with a correct checksum.
func FuzzBackupHeader(f *testing.F) {
	frame := func(head []byte) []byte {
		b := binary.BigEndian.AppendUint32(append([]byte(backupMagic), backupVersion), uint32(len(head)))
		b = append(b, head...)
		return binary.BigEndian.AppendUint64(b, xxhash.Sum64(b))
	}
	head := []byte(`{"cluster_id":"c","node":"n1","taken_at":"2026-01-02T03:04:05Z","index":7,"last_token":9}`)
	if h, err := ReadBackupHeader(bytes.NewReader(frame(head))); err != nil || h.LastToken != 9 {
		f.Fatalf("the seed reads as %+v, %v", h, err)
	}
	f.Add(head, uint16(12))
	f.Add(frame(head), uint16(0))
	f.Add([]byte("HWBK\x01\xff\xff\xff\xff"), uint16(0))
	f.Fuzz(func(t *testing.T, input []byte, position uint16) {
		for _, file := range [][]byte{bytes.Clone(input), frame(input)} {
			r := bytes.NewReader(append(bytes.Clone(file), "snapshot"...))
			if _, err := ReadBackupHeader(r); err != nil {
				continue
			}
			size := int(r.Size()) - r.Len()
			if want := 17 + int(binary.BigEndian.Uint32(file[5:])); size != want {
				t.Fatalf("read %d bytes of a header of %d", size, want)
			}
			at := int(position) % min(size, len(file))
			if _, err := ReadBackupHeader(bytes.NewReader(file[:at])); err == nil {
				t.Errorf("accepted the first %d bytes of %d", at, size)
			}
			file[at] ^= 1
			if _, err := ReadBackupHeader(bytes.NewReader(file)); err == nil {
				t.Errorf("accepted a flipped bit in byte %d", at)
			}
		}
	})
}
