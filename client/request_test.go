package client

import (
	"strconv"
	"testing"
	"time"
)

func TestNewKeyIsTheTimeAnd120RandomBits(t *testing.T) {
	const random = 24 // characters of base 32
	before := time.Now().UnixMilli()
	key, other := newKey(), newKey()
	at, err := strconv.ParseInt(key[:len(key)-random], 36, 64)
	if err != nil || at < before || at > time.Now().UnixMilli() || key[len(key)-random:] == other[len(other)-random:] {
		t.Errorf("got %q and %q at %d, want the time in base 36 and %d random characters", key, other, before, random)
	}
}
