package scenarios

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
)

// fault holds a function, or nil. A proxy calls it with each request that acquires, once the node has responded, and
// drops the connection if it fails.
type fault = atomic.Pointer[func(*http.Request) error]

// eachRealDriver calls test with each real client, which has the given timeout and API key, and a proxy of its own.
func eachRealDriver(t *testing.T, c *cluster, timeout time.Duration, key string, test func(driver, *fault)) {
	ms := strconv.FormatInt(timeout.Milliseconds(), 10)
	commands := map[string]func(*testing.T) []string{
		"go": nil,
		"python": func(t *testing.T) []string {
			testkit.Requires(t, python)
			return []string{python, testkit.Path("clients/python/tests/driver.py"), "asyncio", ms}
		},
		"typescript": func(t *testing.T) []string { return []string{"node", nodeScript(t, "driver.js"), "real", ms} },
	}
	if javaCommand != nil {
		commands["java"] = func(t *testing.T) []string { return javaCommand(t, "Driver", "real", ms) }
	}
	for name, command := range commands {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var current fault
			endpoint := serve(t, faultyProxy(c, &current))
			d := driver{t: t, cluster: c}
			if command != nil {
				d.perform = startDriverWith(t, endpoints(endpoint), append([]string{"env", "HIGHWATER_API_KEY=" + key}, command(t)...)...)
			} else {
				own, err := client.New(client.Config{Endpoints: []string{endpoint}, APIKey: key, RetryFor: timeout})
				must(t, err)
				defer own.Close()
				d.perform = newGoDriver(t, own).perform
			}
			test(d, &current)
		})
	}
}

func faultyProxy(c *cluster, fault *fault) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Addr(0)})
		proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
		if f := fault.Load(); f != nil && bytes.Contains(body, []byte(`"holder"`)) {
			proxy.ModifyResponse = func(*http.Response) error { return (*f)(r) }
		}
		proxy.ServeHTTP(w, r)
	})
}
