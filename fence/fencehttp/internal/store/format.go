package store

import (
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"
	bolt "go.etcd.io/bbolt"
)

const formatVersion = 1

// Every value in the file is a record: a number, a string, and a checksum of both and of the key. bbolt does not
// detect flipped bits, and a corrupt mark could admit stale tokens.
var (
	marksBucket    = []byte("marks")    // resource → its mark and holder
	inFlightBucket = []byte("underway") // resource → the largest token that may have a request in flight
	settingsBucket = []byte("settings")
)

// Keys of the settings bucket.
const (
	versionKey = "version"
	leastKey   = "least"
	// stopKey exists after an orderly stop. It holds the Unix time of the stop in milliseconds, and the proxy's rules.
	// Releases before v0.13.0 do not write it.
	stopKey = "stopped"
	// runningKey exists while the service behind the proxy may be running a forwarded request. Its string is the
	// proxy's rules. Its number is a Unix time in milliseconds, until which the service may also be running requests
	// that an earlier proxy forwarded under different rules. Releases before v0.14.0 do not write runningKey.
	runningKey  = "running"
	resetPrefix = "reset/" // followed by a counter, the key of the record of one reset (a lowering of marks)
)

func put(b *bolt.Bucket, name string, number int64, text string) error {
	key := []byte(name)
	record := append(binary.BigEndian.AppendUint64(nil, uint64(number)), text...)
	return b.Put(key, binary.BigEndian.AppendUint64(record, checksum(key, record)))
}

// get reads a record. It returns zero values if there is no such record.
func get(b *bolt.Bucket, name string) (number int64, text string, err error) {
	key := []byte(name)
	if record := b.Get(key); record != nil {
		return decodeRecord(key, record)
	}
	return 0, "", nil
}

// each calls visit with the key and the stored number of each record in a bucket. It fails at the first corrupt record.
func each(b *bolt.Bucket, visit func(name string, number int64)) error {
	return b.ForEach(func(key, record []byte) error {
		number, _, err := decodeRecord(key, record)
		if err == nil {
			visit(string(key), number)
		}
		return err
	})
}

func decodeRecord(key, b []byte) (number int64, text string, err error) {
	end := len(b) - 8
	if end < 8 || checksum(key, b[:end]) != binary.BigEndian.Uint64(b[end:]) {
		return 0, "", fmt.Errorf("the record of %q is corrupt", key)
	}
	return int64(binary.BigEndian.Uint64(b)), string(b[8:end]), nil
}

func checksum(key, value []byte) uint64 {
	d := xxhash.New()
	d.Write(key)
	d.Write([]byte{0}) // separates the key from the value; keys contain no NUL
	d.Write(value)
	return d.Sum64()
}
