//go:build slow

package buckets

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/test/internal/s3test"
)

const dataSize = 300 << 10

// guardedStore is a real store behind a proxy with TLS. The proxy runs in the test's process, under its race detector.
type guardedStore struct {
	*fencehttp.Proxy
	admin          minio.Core
	user, password string

	addr      string
	trust     *tls.Config
	sent      atomic.Int64 // bytes to the store
	responses sync.RWMutex // while it is locked, the store's responses do not reach the proxy
}

func eachStore(t *testing.T, test func(*testing.T, *guardedStore), changes ...func(*fencehttp.Config)) {
	s := newSite(t)
	t.Run("MinIO", func(t *testing.T) {
		g := &guardedStore{admin: minio.Core{Client: s.admin}, user: "root", password: "root-secret"}
		g.start(t, s, changes)
		test(t, g)
	})
	t.Run("Versity", func(t *testing.T) {
		server := s3test.Start(t)
		server.Bucket(t, "exports")
		g := &guardedStore{admin: minio.Core{Client: server.Client(t)}, user: s3test.AccessKey, password: s3test.SecretKey}
		g.start(t, s, changes)
		test(t, g)
	})
}

func (g *guardedStore) start(t *testing.T, s *site, changes []func(*fencehttp.Config)) {
	storeCA, err := textfile.CertPool(s.dir + "/certs/ca.crt")
	must(t, err)
	proxyCA, err := textfile.CertPool(s.dir + "/proxy-certs/ca.crt")
	must(t, err)
	pair, err := tls.LoadX509KeyPair(s.dir+"/proxy-certs/proxy.crt", s.dir+"/proxy-certs/proxy.key")
	must(t, err)
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return storeConn{conn, g}, nil
	}
	config := fencehttp.Config{
		Target: g.admin.EndpointURL().String(), S3: true, Rules: []string{"* /exports/{key} => {key}"}, StateDir: t.TempDir(),
		DrainTimeout: time.Minute, Quarantine: time.Hour, TLS: &tls.Config{Certificates: []tls.Certificate{pair}},
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: storeCA}, DialContext: dial, MaxIdleConnsPerHost: -1},
	}
	for _, change := range changes {
		change(&config)
	}
	standard := http.DefaultTransport // which the proxy's own transport copies
	http.DefaultTransport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: storeCA}, DialContext: new(net.Dialer).DialContext}
	g.Proxy, err = fencehttp.New(config)
	http.DefaultTransport = standard
	must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	go g.Serve(listener)
	t.Cleanup(func() { g.Close() })
	g.addr, g.trust = listener.Addr().String(), &tls.Config{RootCAs: proxyCA, ServerName: "proxy"}
}

func ownTransport(c *fencehttp.Config) { c.Transport = nil }

type storeConn struct {
	net.Conn
	store *guardedStore
}

func (c storeConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.store.responses.RLock()
	defer c.store.responses.RUnlock()
	return n, err
}

func (c storeConn) Write(p []byte) (int, error) {
	c.store.sent.Add(int64(len(p)))
	return c.Conn.Write(p)
}

func (c storeConn) CloseWrite() error { return c.Conn.(*net.TCPConn).CloseWrite() }

// request returns the bytes that a tool would send to its HTTP proxy.
func (g *guardedStore) request(t *testing.T, method, target, encoding string, data []byte, token int) []byte {
	r, err := http.NewRequest(method, "http://"+g.admin.EndpointURL().Host+"/exports/"+target, bytes.NewReader(data))
	must(t, err)
	r = s3test.Encodings[encoding](s3test.Key{ID: g.user, Secret: g.password}, r, data)
	r.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString(fmt.Append(nil, "fence:", token)))
	var text bytes.Buffer
	must(t, r.WriteProxy(&text))
	return text.Bytes()
}

func (g *guardedStore) send(t *testing.T, text []byte) net.Conn {
	conn, err := tls.Dial("tcp", g.addr, g.trust)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
	_, err = conn.Write(text)
	must(t, err)
	return conn
}

func wantStatus(t *testing.T, conn net.Conn, want int) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	must(t, err)
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode != want {
		t.Fatalf("the request got %d %s, want %d", resp.StatusCode, body, want)
	}
}

func (g *guardedStore) status(t *testing.T) fencehttp.Status {
	status, err := g.Status()
	must(t, err)
	return status
}

// begin sends the start of a request, and waits until the proxy has admitted it.
func (g *guardedStore) begin(t *testing.T, text []byte) net.Conn {
	testkit.Until(t, "earlier requests to finish", func() bool { return g.status(t).UnderWay == 0 })
	conn := g.send(t, text)
	testkit.Until(t, "the request to be admitted", func() bool { return g.status(t).UnderWay == 1 })
	return conn
}

// seal presents token 2, and lets the proxy wait for the given seconds.
func (g *guardedStore) seal(t *testing.T, key string, wait int) error {
	return g.sealWith(t, key, 2, wait)
}

func (g *guardedStore) sealWith(t *testing.T, key string, token, wait int) error {
	client := &http.Client{Transport: preferring{&http.Transport{TLSClientConfig: g.trust, DisableKeepAlives: true}, wait}}
	return fencehttp.Seal(fence.WithToken(t.Context(), fence.Token{Resource: key, Number: int64(token)}), client, "https://"+g.addr)
}

type preferring struct {
	http.RoundTripper
	wait int
}

func (p preferring) RoundTrip(r *http.Request) (*http.Response, error) {
	r.Header.Set("Prefer", fmt.Sprint("wait=", p.wait))
	return p.RoundTripper.RoundTrip(r)
}

// read returns nothing for a missing object.
func (g *guardedStore) read(t *testing.T, key string) []byte {
	object, _, _, err := g.admin.GetObject(t.Context(), "exports", key, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == "NoSuchKey" {
		return nil
	}
	must(t, err)
	defer object.Close()
	data, err := io.ReadAll(object)
	must(t, err)
	return data
}

func randomData() []byte {
	data := make([]byte, dataSize)
	rand.Read(data)
	return data
}

func (g *guardedStore) beginMultipart(t *testing.T, key string) (id string) {
	id, err := g.admin.NewMultipartUpload(t.Context(), "exports", key, minio.PutObjectOptions{})
	must(t, err)
	return id
}

func TestCutUploadChangesNothingAfterTheSeal(t *testing.T) {
	eachStore(t, func(t *testing.T, g *guardedStore) {
		for encoding := range s3test.Encodings {
			for _, fate := range []string{"killed", "frozen"} {
				for place, missing := range map[string]int{"within the data": dataSize / 2, "before the last byte": 1} {
					t.Run(encoding+", "+fate+" "+place, func(t *testing.T) {
						key, first, late, next := rand.Text(), randomData(), randomData(), randomData()
						wantStatus(t, g.send(t, g.request(t, "PUT", key, encoding, first, 1)), http.StatusOK)
						text := g.request(t, "PUT", key, encoding, late, 1)
						old := g.begin(t, text[:len(text)-missing])
						if fate == "killed" {
							old.Close()
						}
						must(t, g.seal(t, key, 60))
						if got := g.read(t, key); !bytes.Equal(got, first) {
							t.Errorf("after the cut, the object has %d bytes, of which the late ones: %v; want the first upload's",
								len(got), bytes.Equal(got, late))
						}
						wantStatus(t, g.send(t, g.request(t, "PUT", key, encoding, next, 2)), http.StatusOK)
						if fate == "frozen" {
							wantStatus(t, old, http.StatusBadGateway)
							old.Write(text[len(text)-missing:])
							wantStatus(t, g.send(t, g.request(t, "PUT", key, encoding, nil, 1)), http.StatusPreconditionFailed)
						}
						if !bytes.Equal(g.read(t, key), next) {
							t.Error("the object differs from the successor's")
						}
					})
				}
			}
		}
	})
}

func TestCutPartCausesNoQuarantine(t *testing.T) {
	eachStore(t, func(t *testing.T, g *guardedStore) {
		for _, encoding := range []string{"signed", "unsigned", "signed chunks"} {
			key := rand.Text()
			text := g.request(t, "PUT", key+"?partNumber=1&uploadId="+g.beginMultipart(t, key), encoding, randomData(), 1)
			wantStatus(t, g.send(t, text), http.StatusOK)
			old := g.begin(t, text[:len(text)/2])
			must(t, g.seal(t, key, 60))
			wantStatus(t, old, http.StatusBadGateway)
		}
	})
}

func TestSuccessorStillWaitsWhereACutWouldNotBeSafe(t *testing.T) {
	eachStore(t, func(t *testing.T, g *guardedStore) {
		wantBusy := func(t *testing.T, key, reason string, wait int) {
			t.Helper()
			if err := g.seal(t, key, wait); !errors.Is(err, fence.ErrBusy) || !strings.Contains(err.Error(), reason) {
				t.Errorf("the seal returned %v, want ErrBusy with %q", err, reason)
			}
		}
		padded := func(root string) []byte { return []byte("<" + root + ">" + strings.Repeat(" ", 70<<10)) }
		for name, request := range map[string]func(key string) []byte{
			"tags": func(key string) []byte { return g.request(t, "PUT", key+"?tagging=", "signed", padded("Tagging"), 1) },
			"the end of a multipart upload": func(key string) []byte {
				return g.request(t, "POST", key+"?uploadId="+g.beginMultipart(t, key), "signed", padded("CompleteMultipartUpload"), 1)
			},
		} {
			t.Run(name, func(t *testing.T) {
				key := rand.Text()
				text := request(key)
				old := g.begin(t, text[:len(text)-1])
				wantBusy(t, key, "write is in progress", 2)
				old.Close()
				wantBusy(t, key, "quarantine", 2)
			})
		}
		upload := func(t *testing.T, missing int) (key string, conn net.Conn, release func()) {
			key = rand.Text()
			text := g.request(t, "PUT", key, "unsigned", randomData(), 1)
			before := g.sent.Load()
			conn = g.begin(t, text[:len(text)-dataSize/2])
			testkit.Until(t, "the handshake to be over", func() bool { return g.sent.Load() > before+dataSize/4 })
			g.responses.Lock()
			_, err := conn.Write(text[len(text)-dataSize/2 : len(text)-missing])
			must(t, err)
			return key, conn, g.responses.Unlock
		}
		t.Run("an upload whose end was sent", func(t *testing.T) {
			key, conn, release := upload(t, 0)
			wantBusy(t, key, "write is in progress", 2)
			release()
			wantStatus(t, conn, http.StatusOK)
			must(t, g.seal(t, key, 60))
		})
		t.Run("a cut without a response", func(t *testing.T) {
			cuts := g.status(t).LimitsReached["cut_upload"]
			key, conn, release := upload(t, 1)
			conn.Close()
			testkit.Until(t, "the cut to time out", func() bool { return g.status(t).LimitsReached["cut_upload"] > cuts })
			release()
			wantBusy(t, key, "quarantine", 2)
		})
	})
}
