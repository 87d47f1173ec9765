package wire

import (
	"bytes"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

func TestOnlyShortWritesFitASocket(t *testing.T) {
	large := []byte(strings.Repeat(" ", MaxSocketRequest))
	for name, c := range map[string]struct {
		request SocketRequest
		fits    bool
	}{
		"an acquire":                {SocketRequest{Method: "POST", Target: "/v1/leases/a/b", IdempotencyKey: "ä b"}, true},
		"a release":                 {SocketRequest{Method: "DELETE", Target: "/v1/leases/a?token=1"}, true},
		"a batch":                   {SocketRequest{Method: "POST", Target: "/v1/batch"}, true},
		"a read":                    {SocketRequest{Method: "GET", Target: "/v1/leases/a"}, false},
		"administration":            {SocketRequest{Method: "POST", Target: "/v1/cluster/restore"}, false},
		"a path without a version":  {SocketRequest{Method: "POST", Target: "leases/a"}, false},
		"a large body":              {SocketRequest{Method: "POST", Target: "/v1/batch", Body: large}, false},
		"a key that HTTP would cut": {SocketRequest{Method: "POST", Target: "/v1/batch", IdempotencyKey: "a "}, false},
		"a key with a line break":   {SocketRequest{Method: "POST", Target: "/v1/batch", IdempotencyKey: "a\nb"}, false},
	} {
		if got := c.request.Fits(); got != c.fits {
			t.Errorf("%s fits: %v, want %v", name, got, c.fits)
		}
	}
}

func FuzzSocketRequestHasOneEncoding(f *testing.F) {
	f.Add([]byte("POST\n/v1/leases/a\nBearer k\nkey\n{\n}"))
	f.Add([]byte("DELETE\n/v1/leases/a?token=1\n\n\n"))
	f.Add([]byte("PUT\n/v1/sessions/1\n"))
	f.Fuzz(func(t *testing.T, message []byte) {
		if r, ok := ReadSocketRequest(message); ok && !bytes.Equal(r.Append(nil), message) {
			t.Errorf("%q was read as %+v", message, r)
		}
	})
}

func FuzzSocketResponseDoesNotDependOnEarlierOnes(f *testing.F) {
	sent := http.Header{"Content-Type": {"application/json"}, "Highwater-Node": {"n1"}, "Retry-After": {"1"}}
	f.Add(append(AppendSocketResponse(nil, 429, sent), "{}\n"...), []byte("200\n\n\n\n\n\n"))
	f.Add([]byte("200\na\n\n\n\n\n"), []byte("201\na\n\n\n\n\nb"))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var used, fresh SocketResponses
		used.Read(first)
		status, header, body, ok := used.Read(second)
		if !ok {
			return
		}
		again, againHeader, againBody, _ := fresh.Read(append(AppendSocketResponse(nil, status, header), body...))
		if _, alone, _, _ := new(SocketResponses).Read(second); !reflect.DeepEqual(header, alone) ||
			again != status || !reflect.DeepEqual(againHeader, header) || !bytes.Equal(againBody, body) {
			t.Errorf("%q after %q was read as %d, %v, %q", second, first, status, header, body)
		}
	})
}
