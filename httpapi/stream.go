package httpapi

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/lease"
)

// reconnectDelay replaces the SSE client's default, which is several seconds in browsers.
const reconnectDelay = 500 * time.Millisecond

// stream writes server-sent events.
type stream struct {
	w           http.ResponseWriter
	control     *http.ResponseController
	slow, stuck time.Duration
	limits      *overload.Limiter
	b           []byte
	// position is where the client resumes once it has read everything in b.
	position lease.EventID
}

// start reports the initial position: as a comment, which the Go client reads, and as an ID for SSE clients.
// A block without data sets the last event ID and dispatches no event.
func (s *stream) start() {
	s.b = fmt.Appendf(s.b, ": from %s\nid: %[1]s\nretry: %d\n\n", s.position, reconnectDelay.Milliseconds())
}

// heartbeat adds a keep-alive with the stream's current position as its ID. That advances the client past events that
// its filter excludes, so that the ID from which it would resume is still retained.
func (s *stream) heartbeat() { s.b = fmt.Appendf(s.b, ": alive\nid: %s\n\n", s.position) }

func (s *stream) event(kind string, id lease.EventID, data any) {
	s.b = fmt.Appendf(s.b, "event: %s\nid: %s\ndata: ", kind, id)
	text, err := json.Marshal(data)
	if err != nil { // cannot happen, because stored events are validated
		text = []byte("{}")
	}
	s.b = append(append(s.b, text...), "\n\n"...)
}

// flush writes the buffer. It returns false if the client has disconnected or is too slow.
func (s *stream) flush() bool {
	if len(s.b) == 0 {
		return true
	}
	begun := time.Now()
	if s.control.SetWriteDeadline(begun.Add(s.stuck)) != nil {
		return false
	}
	_, err := s.w.Write(s.b)
	if err == nil {
		err = s.control.Flush()
	}
	s.b = s.b[:0]
	if err != nil {
		return false
	}
	if time.Since(begun) > s.slow {
		s.limits.Reached(overload.SlowClient, "ended an event stream whose client reads too slowly")
		s.cut("the client is reading too slowly")
		return false
	}
	return true
}

// cut ends the stream with a reason.
func (s *stream) cut(reason string) {
	s.event("cut", s.position, wire.Cut{Reason: reason})
	if s.control.SetWriteDeadline(time.Now().Add(s.stuck)) == nil {
		if _, err := s.w.Write(s.b); err == nil {
			_ = s.control.Flush() // the stream ends either way
		}
	}
}
