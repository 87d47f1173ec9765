package guards

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestDialEndsSoonAfterALongStopAndSurvivesASlowResolver(t *testing.T) {
	for name, c := range map[string]struct{ ignoredFor, takes, want time.Duration }{
		"a stop":          {ignoredFor: 21 * time.Second, want: 22 * time.Second},
		"a slow resolver": {takes: 11 * time.Second, want: 11 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			conn, err := redialing(func(ctx context.Context, _, _ string) (net.Conn, error) {
				takes := c.takes
				if time.Since(began) < c.ignoredFor {
					takes = time.Hour
				}
				select {
				case <-time.After(takes):
					conn, _ := net.Pipe()
					return conn, nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			})(t.Context(), "tcp", "proxy:8080")
			if took := time.Since(began); conn == nil || took != c.want {
				t.Errorf("with %s, the dial returned %v after %v, want a connection after %v", name, err, took, c.want)
			}
		})
	}
}
