package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/client/internal/policy"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// EventsRequest selects events.
type EventsRequest struct {
	// Prefix selects resources whose names begin with it.
	Prefix string
	// Types selects event types. Empty means all.
	Types []lease.EventType
	// After is the last event already seen. Zero means from now on.
	After lease.EventID
}

const (
	// heartbeatHeader announces a stream's heartbeat interval. defaultHeartbeat applies if a gateway removes it.
	heartbeatHeader  = "Highwater-Heartbeat-Ms"
	defaultHeartbeat = 15 * time.Second

	maxEventLine = 64 << 10 // bytes
)

// Events yields events in order, each once. It reconnects through any endpoint and resumes where it stopped.
// If began is not nil, it is called once the first stream is open; no later event is missed.
//
// An error ends the iteration. It is ctx's error, [lease.ErrEventsGone] if the next event is no longer retained,
// a refusal, or the reason why the first stream did not open within Config.RetryFor.
func (c *Client) Events(ctx context.Context, r EventsRequest, began func(lease.EventID)) iter.Seq2[lease.Event, error] {
	return func(yield func(lease.Event, error) bool) {
		open, cancel := c.untilClosed(ctx)
		defer cancel()
		s := subscription{client: c, EventsRequest: r, began: began, yield: yield}
		end := time.Now().Add(c.config.RetryFor)
		for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
			opened := time.Now()
			err := s.follow(open)
			switch {
			case err == errStopped:
				return
			case ctx.Err() != nil:
				err = ctx.Err()
			case c.closed():
				err = ErrClosed
			case s.begun && (isTransient(err) || s.awaitsKey(err)):
				err = nil
			case err == nil && !s.begun && time.Now().After(end):
				err = notApplied("the event stream ended before it began").err
			}
			if err != nil {
				yield(lease.Event{}, err)
				return
			}
			if time.Since(opened) > maxBackoff {
				backoff = minBackoff
			}
			sleep(open, backoff)
		}
	}
}

// errStopped means that the caller has broken out of its loop over Events.
var errStopped = errors.New("stopped")

// isTransient reports whether a request that failed with err may succeed if it is sent again later.
func isTransient(err error) bool {
	return errors.Is(err, lease.ErrNoLeader) || errors.Is(err, lease.ErrOutcomeUnknown) ||
		errors.Is(err, lease.ErrTooBusy)
}

// subscription is the state of Events across reconnections. After is its current position.
type subscription struct {
	EventsRequest
	client  *Client
	began   func(lease.EventID)
	yield   func(lease.Event, error) bool
	begun   bool
	refused time.Time // when the first 401 arrived in the current series of attempts to reconnect
}

// awaitsKey reports whether the stream should be retried after err, because err is a 401 and the API key's file may be
// about to be replaced. That applies for policy.KeyGrace after the first 401.
func (s *subscription) awaitsKey(err error) bool {
	if s.client.keyFile == nil || !errors.Is(err, &lease.Error{Code: lease.CodeUnauthenticated}) {
		return false
	}
	if s.refused.IsZero() {
		s.refused = time.Now()
	}
	return time.Since(s.refused) < policy.KeyGrace
}

// follow opens one stream and delivers its events. It returns nil if the stream breaks.
func (s *subscription) follow(ctx context.Context) error {
	c := s.client
	stream, cancel := context.WithCancel(ctx)
	defer cancel()
	resp, err := c.openStream(stream, s.request(), func(resp *http.Response) error {
		if !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
			return errors.New("not an event stream")
		}
		return nil
	})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	s.refused = time.Time{}
	endpoint, interval := c.policy.Preferred(), defaultHeartbeat
	if ms, err := strconv.ParseInt(resp.Header.Get(heartbeatHeader), 10, 32); err == nil && ms > 0 {
		interval = time.Duration(ms) * time.Millisecond
	}
	if s.read(idleReader{resp.Body, 2 * interval, cancel}) == errStopped {
		return errStopped
	}
	if ctx.Err() == nil && !c.config.OneAttempt {
		c.policy.Avoid(endpoint)
		c.suspectConnections()
	}
	return nil
}

func (s *subscription) request() request {
	query := url.Values{}
	if s.Prefix != "" {
		query.Set("prefix", s.Prefix)
	}
	if len(s.Types) > 0 {
		names := make([]string, len(s.Types))
		for i, t := range s.Types {
			names[i] = string(t)
		}
		query.Set("types", strings.Join(names, ","))
	}
	r := get("/v1/events?" + query.Encode())
	r.persistent = s.begun
	if s.After != (lease.EventID{}) {
		r.header = http.Header{"Last-Event-Id": {s.After.String()}}
	}
	return r
}

// read parses server-sent events until the stream ends.
func (s *subscription) read(body io.Reader) error {
	var from, kind, id, data string
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, maxEventLine)
	for lines.Scan() {
		line := lines.Text()
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimPrefix(value, " ")
		switch {
		// An empty line completes an event. Handle the event only now, because the last line of a broken stream may be
		// truncated.
		case line == "":
			if err := s.begin(from); err != nil {
				return err
			}
			if err := s.dispatch(kind, id, data); err != nil || kind == "cut" {
				return err
			}
			from, kind, id, data = "", "", "", ""
		case strings.HasPrefix(line, ": from "):
			from = strings.TrimPrefix(line, ": from ")
		case name == "event":
			kind = value
		case name == "id":
			id = value
		case name == "data":
			data = value
		}
	}
	return lines.Err()
}

// begin parses from, the event ID at which a new stream starts. For the subscription's first stream, it sets After if
// that is zero, and calls began.
func (s *subscription) begin(from string) error {
	if from == "" {
		return nil
	}
	at, err := lease.ParseEventID("from", from)
	if err != nil || s.begun {
		return err
	}
	if s.After == (lease.EventID{}) {
		s.After = at
	}
	s.begun = true
	if s.began != nil {
		s.began(at)
	}
	return nil
}

// dispatch handles an event, or a heartbeat that only advances the position.
func (s *subscription) dispatch(kind, id, data string) error {
	isEvent := kind != "" && kind != "cut"
	if id == "" && !isEvent {
		return nil
	}
	at, err := lease.ParseEventID("id", id)
	if err != nil {
		return err
	}
	if isEvent {
		event, err := decode[wire.Event]([]byte(data))
		if err != nil {
			return err
		}
		if !s.yield(event.ToEvent(lease.EventType(kind), at), nil) {
			return errStopped
		}
	}
	s.After = at
	return nil
}

// idleReader calls abort when one read blocks for the limit. Time spent in the consumer does not count.
type idleReader struct {
	io.Reader
	limit time.Duration
	abort func()
}

func (r idleReader) Read(p []byte) (int, error) {
	defer time.AfterFunc(r.limit, r.abort).Stop()
	return r.Reader.Read(p)
}
