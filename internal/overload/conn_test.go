package overload

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

type halfClosable struct{ net.Conn }

func (halfClosable) CloseWrite() error { return nil }

func TestHalfClosedConnectionEndsOnlyAfterASilence(t *testing.T) {
	for _, pieces := range []int{0, 10} {
		synctest.Test(t, func(t *testing.T) {
			server, client := net.Pipe()
			limiter := New(Config{Connections: 1, Logger: hclog.NewNullLogger()})
			c := newConn(halfClosable{server}, limiter)
			const pause = halfClosedSilence - time.Second
			go func() {
				time.Sleep(time.Hour)
				c.CloseWrite()
				for range pieces {
					time.Sleep(pause)
					client.Write([]byte("x"))
				}
			}()
			began := time.Now()
			got, err := io.Copy(io.Discard, c)
			want := time.Hour + time.Duration(pieces)*pause + halfClosedSilence
			if took := time.Since(began); err == nil || got != int64(pieces) || took != want {
				t.Errorf("reading returned %d bytes and %v after %v, want %d bytes and a timeout after %v", got, err, took, pieces, want)
			}
			for limit, n := range limiter.Counts() {
				if n > 0 {
					t.Errorf("the limit %s was reached, want none", limit)
				}
			}
		})
	}
}
