package scenarios

import (
	"compress/gzip"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

func (c *cluster) proxy() http.Handler {
	node := &url.URL{Scheme: "http", Host: c.Addr(0)}
	return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(node) }} // also sets Host
}

// dropSYNs listens on an address at which connecting gets no response.
func dropSYNs(t *testing.T, address string) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // multipath sockets do not support filters
	l, err := config.Listen(t.Context(), "tcp", address)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	raw, err := l.(*net.TCPListener).SyscallConn()
	must(t, err)
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
	})
	must(t, err)
}

// Every request needs a new connection, and the name's first address is silent.
func TestLeaseSurvivesASilentAddressAndAFailedResolver(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 1)
	l, err := net.Listen("tcp", "127.0.0.3:0")
	must(t, err)
	gateway := &http.Server{Handler: c.proxy()}
	gateway.SetKeepAlivesEnabled(false)
	go gateway.Serve(l)
	defer gateway.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	dropSYNs(t, "127.0.0.2:"+port)

	name := newName(t, "127.0.0.2", "127.0.0.3")
	holders := name.startAll(renewing, endpoints("http://"+clusterName+":"+port)).expect("held")
	name.resolveTo()
	c.outlast(2 * ttl) // Go reads the file again after 5 s
	c.finish(holders)
}

func TestResponseThatAProxyCompressedIsRead(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 1)
	gateway := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		plain := httptest.NewRecorder()
		c.proxy().ServeHTTP(plain, r)
		maps.Copy(w.Header(), plain.Header())
		w.Header().Del("Content-Length")
		w.Header().Set("Content-Encoding", "gzip")
		w.WriteHeader(plain.Code)
		compressed := gzip.NewWriter(w)
		compressed.Write(plain.Body.Bytes())
		compressed.Close()
	}))
	c.finish(startAll(t, job{}, endpoints(gateway)).expect("held"))
}

// A hedge could succeed before the client has read the stranger's response. So the node refuses until the client has come
// back to the stranger.
func TestEndpointsOfDifferentClustersCauseOneWarning(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 1)
	status, err := c.admin.Cluster(t.Context())
	must(t, err)
	refuse := func(w http.ResponseWriter, cluster string) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Highwater-Cluster", cluster)
		w.WriteHeader(http.StatusServiceUnavailable)
		io.WriteString(w, `{"type":"urn:highwater:problem:no-leader","status":503,"applied":"no"}`)
	}
	for _, l := range languages(t) {
		var asked atomic.Int32
		stranger := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			asked.Add(1)
			refuse(w, "stranger")
		}))
		node := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if asked.Load() > 1 {
				c.proxy().ServeHTTP(w, r)
			} else {
				refuse(w, status.ClusterID)
			}
		}))
		w := l.after("exec 2>&1 </dev/null").start(t, job{}, endpoints(stranger, node))
		var output string
		for w.lines.Scan() {
			output += w.lines.Text() + "\n"
		}
		warnings := func(first, second string) int {
			return strings.Count(output, first+" and "+second+" belong to different clusters")
		}
		if warnings(stranger, node)+warnings(node, stranger) != 1 || !strings.HasSuffix(output, "done\n") {
			t.Errorf("%s printed:\n%s", l.name, output)
		}
	}
}
