package guards

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
)

func TestSealCanBeRetriedAfterADialTimesOutButNotForAnUnknownHost(t *testing.T) {
	unknownHost := func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Err: "no such host", IsNotFound: true}}
	}
	for want, dial := range map[bool]func(context.Context, string, string) (net.Conn, error){
		true: (&net.Dialer{Timeout: time.Nanosecond}).DialContext, false: unknownHost,
	} {
		g := httpGuard{remote: httpRemote("http://127.0.0.1:1", &http.Transport{DialContext: dial})}
		err := g.seal(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 1}))
		if _, got := errors.AsType[Disconnected](err); err == nil || got != want {
			t.Errorf("seal returned %v, which is Disconnected: %v; want %v", err, got, want)
		}
	}
}
