package httpapi

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// request is the state of one HTTP request. It is pooled, so nothing may keep it after the handler returns.
type request struct {
	*http.Request
	w          http.ResponseWriter
	api        *api
	key        *auth.Key // nil on a public route
	subject    string    // the identity token's subject, if the request has such a token
	query      url.Values
	stale      bool    // the query has consistency=stale
	body       *buffer // set during parse, for POST and PUT
	auditLines []byte

	reservation   *overload.Reservation
	work          overload.Work
	uploadRefused bool // there was no memory for the rest of the body
}

var requests = sync.Pool{New: func() any { return new(request) }}

func newRequest(a *api, w http.ResponseWriter, r *http.Request) *request {
	q := requests.Get().(*request)
	q.api, q.w, q.Request = a, w, r
	return q
}

func (q *request) free() {
	q.releaseMemory()
	q.flushAudit()
	*q = request{}
	requests.Put(q)
}

func (q *request) freeBody() {
	if q.body != nil {
		q.body.free()
		q.body = nil
	}
}

// buffer is pooled memory for a request or response body.
type buffer struct{ b []byte }

var buffers = sync.Pool{New: func() any { return &buffer{b: make([]byte, 0, 1<<10)} }}

func newBuffer() *buffer { return buffers.Get().(*buffer) }

// free returns the buffer to the pool, unless it has grown large.
func (b *buffer) free() {
	if cap(b.b) <= 64<<10 {
		b.b = b.b[:0]
		buffers.Put(b)
	}
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// readInput validates the consistency parameter and the Idempotency-Key header, and reads the body unless the route
// streams it.
func (q *request) readInput(streamsBody bool) error {
	consistency := q.query.Get("consistency")
	if q.stale = consistency == "stale"; q.query.Has("consistency") && !q.stale && consistency != "linearizable" {
		return lease.BadRequest("consistency", `must be "linearizable" or "stale"`)
	}
	// Operations that are idempotent by nature accept an idempotency key and ignore it.
	keys := q.Header["Idempotency-Key"]
	if !isRead(q.Request) && len(keys) > 0 && (len(keys) > 1 || keys[0] == "" || len(keys[0]) > lease.MaxKey) {
		return lease.BadRequest("Idempotency-Key", "must be given once, with 1 to %d bytes", lease.MaxKey)
	}
	switch {
	case streamsBody:
		return nil
	case q.Method == http.MethodPost || q.Method == http.MethodPut:
		return q.readBody()
	}
	return rejectBody(q.Request)
}

// pathParameter returns the route's parameter after exactly one percent-decoding.
func (q *request) pathParameter() string { return q.URL.Path[strings.IndexByte(q.Pattern, '{'):] }

// parseName returns a parse function for the name in the path. field is the parameter's name in errors.
func parseName(field string) func(*request) (string, error) {
	return func(q *request) (string, error) { return q.pathParameter(), lease.CheckName(field, q.pathParameter()) }
}

// The query parameters of a read and of a listing.
var (
	readQuery = []string{"consistency"}
	pageQuery = []string{"prefix", "limit", "after", "consistency"}
)

// parseQuery parses a query string in which only the allowed parameters occur, each at most once.
func parseQuery(raw string, allowed []string) (url.Values, error) {
	if raw == "" {
		return nil, nil
	}
	values, err := url.ParseQuery(raw)
	if err != nil {
		return nil, lease.BadRequest("", "invalid query string: %v", err)
	}
	for name, given := range values {
		if !slices.Contains(allowed, name) {
			if len(allowed) == 0 {
				return nil, lease.BadRequest(name, "unknown query parameter (none are allowed)")
			}
			return nil, lease.BadRequest(name, "unknown query parameter (allowed: %s)", strings.Join(allowed, ", "))
		}
		if len(given) > 1 {
			return nil, lease.BadRequest(name, "is given %d times in the query", len(given))
		}
	}
	return values, nil
}

// parsePage parses the parameters of a listing, and reserves memory for it.
func parsePage(q *request) (lease.Page, error) {
	p := lease.Page{Prefix: q.query.Get("prefix"), After: q.query.Get("after"), Limit: lease.DefaultPage}
	if q.query.Has("limit") {
		// Anything but a plain number becomes 0, for which Check reports the allowed range.
		p.Limit, _ = strconv.Atoi(q.query.Get("limit"))
		if strconv.Itoa(p.Limit) != q.query.Get("limit") {
			p.Limit = 0
		}
	}
	if err := p.Check(); err != nil {
		return p, err
	}
	return p, q.reserve(int64(p.Limit) * costPerListed)
}

// nextPage returns the after parameter of the next page, or "" on the last page.
func nextPage[T any](page []T, more bool, name func(T) string) string {
	if !more || len(page) == 0 {
		return ""
	}
	return name(page[len(page)-1])
}

// readBody reads a JSON body into q.body.
func (q *request) readBody() error {
	if err := checkContent(q.Header); err != nil {
		return err
	}
	if q.ContentLength > MaxBody {
		return tooLarge()
	}
	body := q.Body
	if q.ContentLength < 0 { // limit a body of unknown length; net/http enforces a declared length
		body = http.MaxBytesReader(q.w, body, MaxBody)
	}
	q.body = newBuffer()
	for b := q.body; ; {
		n, err := body.Read(b.b[len(b.b):cap(b.b)])
		b.b = b.b[:len(b.b)+n]
		if err == io.EOF {
			return b.normalize()
		}
		if err != nil {
			return bodyError(err)
		}
		if len(b.b) > overload.FreeBytes && q.reservation == nil {
			size := q.ContentLength
			if size < 0 {
				size = MaxBody
			}
			if err := q.reserve(size); err != nil {
				q.uploadRefused = true
				return err
			}
			b.b = slices.Grow(b.b, max(0, int(size)+1-len(b.b))) // one more byte, so that reading EOF needs no growth
		}
		if len(b.b) == cap(b.b) {
			b.b = slices.Grow(b.b, len(b.b))
		}
	}
}

// normalize converts a UTF-16 body to UTF-8, removes a byte order mark, and empties a body that is blank or null. UTF-8
// does not go through textfile.Decode, which would change line endings inside metadata.
func (b *buffer) normalize() error {
	if bytes.HasPrefix(b.b, []byte("\xff\xfe")) || bytes.HasPrefix(b.b, []byte("\xfe\xff")) {
		text, err := textfile.Decode(b.b)
		if err != nil {
			return lease.BadRequest("", "cannot decode the body: %v", err)
		}
		b.b = append(b.b[:0], text...)
	} else if text, ok := bytes.CutPrefix(b.b, []byte("\ufeff")); ok {
		b.b = append(b.b[:0], text...)
	}
	if text := bytes.TrimSpace(b.b); len(text) == 0 || string(text) == "null" {
		b.b = b.b[:0]
	}
	return nil
}

func bodyError(err error) error {
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return tooLarge()
	case errors.Is(err, lease.ErrTooBusy):
		return err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return lease.BadRequest("", "the body did not arrive within %v", readTimeout)
	}
	return lease.BadRequest("", "the request body is incomplete")
}

func tooLarge() error {
	return &lease.Error{Code: lease.CodeTooLarge, Detail: fmt.Sprintf("the body must be at most %d bytes", MaxBody)}
}

// rejectBody returns an error if the request has a body.
func rejectBody(r *http.Request) error {
	if r.ContentLength == 0 {
		return nil
	}
	if r.ContentLength < 0 {
		var one [1]byte
		if n, err := io.ReadFull(r.Body, one[:]); n == 0 && err == io.EOF {
			return nil
		}
	}
	return lease.BadRequest("", "a %s request must not have a body", r.Method)
}

// checkContent accepts JSON, no content type, and curl's default. All three are read as JSON.
func checkContent(h http.Header) error {
	if encoding := h.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return &lease.Error{
			Code: lease.CodeUnsupportedMediaType, Field: "Content-Encoding", Detail: "the body must not be encoded",
		}
	}
	switch content := h.Get("Content-Type"); content {
	case "", "application/json", "application/x-www-form-urlencoded":
		return nil
	default:
		kind, parameters, err := mime.ParseMediaType(content)
		charset, given := parameters["charset"]
		if err == nil && (kind == "application/json" || kind == "application/x-www-form-urlencoded") &&
			(!given || strings.EqualFold(charset, "utf-8") || strings.EqualFold(charset, "utf8")) {
			return nil
		}
	}
	return &lease.Error{
		Code: lease.CodeUnsupportedMediaType, Field: "Content-Type", Detail: "must be application/json in UTF-8",
	}
}
