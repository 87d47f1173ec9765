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
	// runningKey exists while the service may be running a forwarded request. It holds the proxy's rules, and a Unix
	// time in milliseconds. Until that time, the service may also be running requests that an earlier proxy forwarded
	// under different rules. Releases before v0.14.0 do not write it.
	runningKey  = "running"
	resetPrefix = "reset/" // begins the key of each reset's record, which ends in a counter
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

// each visits the numbers of a bucket, and stops at a corrupt record.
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
