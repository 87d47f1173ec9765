package conversations

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/testkit/h2test"
)

// behaviour is the header with which a request selects what handler does.
const behaviour = "X-Behaviour"

// handler is the Go service.
type handler struct{ runs sync.Map }

// run is the service's state during one conversation.
type run struct {
	*transcript
	objects  sync.Map
	peers    sync.Map // the address from which each object was last requested
	inFlight atomic.Int64
	workers  chan struct{}
	// A request with the behaviour "stall" closes stalled, and waits until one with "resume" closes resumed.
	stalled, resumed chan struct{}
}

// record makes the service write to a transcript. finish waits for its requests, or until ctx ends.
func (h *handler) record(name string, t *transcript) (finish func(ctx context.Context)) {
	r := &run{transcript: t, workers: make(chan struct{}, 2), stalled: make(chan struct{}), resumed: make(chan struct{})}
	h.runs.Store(name, r)
	return func(ctx context.Context) {
		for r.inFlight.Load() > 0 && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		h.runs.Delete(name)
	}
}

// serviceState returns the run of a client.
func (c *client) serviceState() *run {
	r, _ := c.service.handler.runs.Load(c.run)
	return r.(*run)
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for segment := range strings.SplitSeq(r.URL.Path, "/") {
		if found, ok := h.runs.Load(segment); ok {
			found.(*run).ServeHTTP(w, r)
			return
		}
	}
}

func (s *run) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.inFlight.Add(1)
	defer s.inFlight.Add(-1)
	control, kind := http.NewResponseController(w), r.Header.Get(behaviour)
	if kind != "inspect" {
		s.note("service got %s %s for %s, length %d, headers %s", r.Method, r.RequestURI, r.Host, r.ContentLength, describeHeader(r.Header))
		s.peers.Store(path.Base(r.URL.Path), r.RemoteAddr)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	switch kind {
	case "echo":
		control.EnableFullDuplex()
		fallthrough
	case "echo as with HTTP/2": // which needs no such call
		s.note("service read %s", describeBody(io.TeeReader(r.Body, flushing{w})))
		return
	case "tunnel", "tunnel that closes first":
		s.tunnel(control, kind != "tunnel")
		return
	case "refuse and reset":
		refuseAndReset(w, control)
		return
	case "refuse":
		readHalf(r)
		status, _ := strconv.Atoi(r.Header.Get("X-Status"))
		w.Header().Set("Connection", "close") // or net/http would await the rest of the body
		w.WriteHeader(status)
		io.WriteString(w, "enough")
		return
	case "die":
		readHalf(r)
		if r.Header.Get("X-Status") != "" {
			control.EnableFullDuplex()
			flushing{w}.Write(data(100 << 10))
		}
		control.SetReadDeadline(time.Now()) // for the same reason
		panic(http.ErrAbortHandler)
	case "break off":
		w.Write(data(100 << 10))
		control.Flush()
		panic(http.ErrAbortHandler)
	case "fail":
		panic(http.ErrAbortHandler)
	case "protocol error":
		h2test.ResetWithProtocolError(r)
	case "close unannounced":
		closeUnannounced(w, r)
		return
	case "not modified":
		w.Header().Set("Content-Length", "7")
		w.WriteHeader(http.StatusNotModified)
		return
	case "note the length":
		s.note("service got the Content-Length %s", r.Header["Content-Length"])
	case "queue":
		s.workers <- struct{}{}
		defer func() { <-s.workers }()
		time.Sleep(20 * time.Millisecond) // of work, during which the other bodies arrive
	case "stall":
		close(s.stalled)
		select {
		case <-s.resumed:
		case <-r.Context().Done():
		}
	case "resume":
		defer close(s.resumed)
	case "announce":
		close(s.stalled)
	case "outlast the client's side":
		close(s.stalled)
		<-r.Context().Done()
	case "read slowly":
		r.Body = slowly{r.Body}
	case "hint":
		w.Header().Set("Link", "</style>")
		w.WriteHeader(http.StatusEarlyHints)
		w.Header().Del("Link")
	case "trailers":
		w.Header().Set("Trailer", "X-Announced")
		defer func() {
			control.Flush()
			w.Header().Set("X-Announced", "1")
			w.Header().Set(http.TrailerPrefix+"X-Unannounced", "2")
		}()
	case "retire":
		w.Header().Set("Connection", "close")
		defer io.WriteString(flushing{w}, "retired") // so that GOAWAY precedes the end of the response
	case "respond":
		status, _ := strconv.Atoi(r.Header.Get("X-Status"))
		w.Header()["Location"] = r.Header["X-Location"]
		w.Header()["Set-Cookie"] = []string{"a=1", "b=2"}
		defer w.WriteHeader(status)
	}
	s.store(w, r)
}

func (s *run) store(w http.ResponseWriter, r *http.Request) {
	object, exists := s.objects.Load(r.URL.Path)
	switch {
	case r.Method == http.MethodDelete:
		s.objects.Delete(r.URL.Path)
		w.Header().Del("Content-Type")
		w.WriteHeader(http.StatusNoContent)
	case (r.Method == http.MethodGet || r.Method == http.MethodHead) && exists:
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(object.([]byte)))
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		w.WriteHeader(http.StatusNotFound)
	case exists && r.Header.Get("If-None-Match") != "":
		w.WriteHeader(http.StatusPreconditionFailed)
	default:
		body := bytes.NewBuffer(make([]byte, 0, max(r.ContentLength, 0)+bytes.MinRead))
		if _, err := body.ReadFrom(r.Body); err != nil {
			s.note("service read a broken body")
			w.Header().Set("X-Amz-Request-Id", "1")
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		s.objects.Store(r.URL.Path, body.Bytes())
		if len(r.Trailer) > 0 {
			s.note("service read the trailers %s", describeHeader(r.Trailer))
		}
	}
}

// tunnel upgrades the connection. It sends its data after the client's side has closed, or closes its own side first.
func (s *run) tunnel(control *http.ResponseController, first bool) {
	conn, buffered, err := control.Hijack()
	if err != nil {
		s.note("%s: %v", failed, err)
		return
	}
	defer conn.Close()
	io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tunnel\r\n\r\n")
	if first {
		conn.Write(data(tunnelSize))
		conn.(interface{ CloseWrite() error }).CloseWrite()
	}
	s.note("service read %s", describeBody(buffered))
	if !first {
		conn.Write(data(tunnelSize))
	}
}

// refuseAndReset closes an HTTP/1.1 connection right after its response, as Versity does. net/http would wait a little.
func refuseAndReset(w http.ResponseWriter, control *http.ResponseController) {
	conn, _, err := control.Hijack()
	if err != nil { // HTTP/2 resets only the stream
		w.WriteHeader(http.StatusPreconditionFailed)
		return
	}
	io.CopyN(io.Discard, conn, 256<<10) // so that the sender is busy writing
	fmt.Fprintf(conn, "HTTP/1.1 412 Precondition Failed\r\nContent-Type: %s\r\nDate: %s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
		w.Header().Get("Content-Type"), time.Now().UTC().Format(http.TimeFormat))
	if secure, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = secure.NetConn()
	}
	conn.(*net.TCPConn).SetLinger(0)
	conn.Close()
}

// closeUnannounced responds with X-Status and X-Size. It then closes an HTTP/1.1 connection at the worst time: when the
// next request arrives.
func closeUnannounced(w http.ResponseWriter, r *http.Request) {
	status, _ := strconv.Atoi(r.Header.Get("X-Status"))
	size, _ := strconv.Atoi(r.Header.Get("X-Size"))
	control := http.NewResponseController(w)
	w.Header().Set("Content-Length", strconv.Itoa(size))
	w.WriteHeader(status)
	w.Write(data(size))
	control.Flush()
	if conn, buffered, err := control.Hijack(); err == nil {
		buffered.ReadByte()
		conn.Close()
	}
}

type flushing struct{ http.ResponseWriter }

func (w flushing) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	http.NewResponseController(w.ResponseWriter).Flush()
	return n, err
}
