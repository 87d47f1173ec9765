package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Limits of the event streams of one node.
const (
	// MaxSubscribers is how many streams can be open at once.
	MaxSubscribers = 1000
	// keepAlive is the heartbeat interval. Clients detect a frozen node by missed heartbeats.
	keepAlive = time.Second
	// A stream ends after unreadyChecks consecutive failed readiness checks, which outlasts an ordinary election.
	readyInterval = 250 * time.Millisecond
	unreadyChecks = 4
	// If a write to the client blocks for slowReader, the stream ends with a "cut" event, which gives the reason. If a
	// write blocks for stuckReader, the connection is closed without that event.
	slowReader  = 10 * time.Second
	stuckReader = 30 * time.Second
	// eventBatch is how many events are written at once. At up to 2 KiB each, it bounds a stream's memory.
	eventBatch = 100
	// pollPause, times the number of open streams, is the pause between a stream's polls for new events. All streams
	// together therefore poll at most 5,000 times a second.
	pollPause = 200 * time.Microsecond
	// catchUpTimeout is how long a stream waits for this node to reach an event ID that came from another node.
	catchUpTimeout = 5 * time.Second
)

var eventRoutes = []route{newRoute("GET /v1/events", mayReadPrefix, operation[eventsQuery, none]{
	query: []string{"prefix", "types", "after"},
	parse: func(q *request) (eventsQuery, error) { return parseEventsQuery(q.Request, q.query) },
	call: func(q *request, query eventsQuery) (none, error) {
		return none{}, q.api.streamEvents(q, query)
	},
})}

// eventsQuery selects the events of a stream.
type eventsQuery struct {
	prefix string
	types  []lease.EventType
	after  lease.EventID // zero means from now on
}

func parseEventsQuery(r *http.Request, values url.Values) (q eventsQuery, err error) {
	q.prefix = values.Get("prefix")
	if err := lease.CheckPrefix("prefix", q.prefix); err != nil {
		return q, err
	}
	if values.Has("types") {
		for name := range strings.SplitSeq(values.Get("types"), ",") {
			name = strings.TrimSpace(name)
			if !slices.Contains(lease.EventTypes, lease.EventType(name)) {
				return q, lease.BadRequest("types", "must be a comma-separated list of: %s",
					strings.Trim(fmt.Sprint(lease.EventTypes), "[]"))
			}
			q.types = append(q.types, lease.EventType(name))
		}
	}
	// Last-Event-ID takes precedence over the after parameter, because a browser that reconnects sends the header along
	// with its original URL.
	if header := r.Header.Values("Last-Event-ID"); strings.Join(header, "") != "" {
		if len(header) > 1 {
			return q, lease.BadRequest("Last-Event-ID", "is given %d times", len(header))
		}
		q.after, err = lease.ParseEventID("Last-Event-ID", header[0])
	} else if values.Has("after") {
		q.after, err = lease.ParseEventID("after", values.Get("after"))
	}
	return q, err
}

// streamEvents sends server-sent events from this node's state, until the client disconnects or is too slow, its API
// key is revoked or its token lapses, or the node stops or stays unready.
func (a *api) streamEvents(caller *request, q eventsQuery) error {
	w, r := caller.w, caller.Request
	if n := a.subscribers.Add(1); n > a.maxSubscribers {
		a.subscribers.Add(-1)
		return a.limits.Refuse(limitEventStreams,
			fmt.Sprintf("the limit of %d event streams per node is reached", a.maxSubscribers))
	}
	defer a.subscribers.Add(-1)
	if err := a.limits.Park(); err != nil {
		return err
	}
	defer a.limits.Unpark()
	events, next, more, err := a.firstEvents(r.Context(), &q)
	if errors.Is(err, lease.ErrNoLeader) && isReconnectingEventSource(r) {
		a.openStream(w, q.after).cut(cutUnready)
		return nil
	}
	if err != nil {
		return err
	}
	s := a.openStream(w, q.after)
	if r.Method == http.MethodHead {
		return nil
	}
	check, unready := time.NewTicker(readyInterval), 0
	defer check.Stop()
	beat := time.NewTicker(a.keepAlive)
	defer beat.Stop()
	var poll <-chan struct{} // signals that there may be new events; nil during the pause between polls
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		for _, e := range events {
			s.event(string(e.Type), e.ID, wire.FromEvent(e))
		}
		events, s.position = nil, next
		if !s.flush() {
			return nil
		}
		select {
		case <-pause.C:
			poll = more
		case <-poll:
			events, next, more, err = a.authority.Events(next, q.prefix, q.types, eventBatch)
			if err != nil {
				s.cut("the next events are no longer retained")
				return nil
			}
			poll = more
			if len(events) < eventBatch {
				poll = nil
				pause.Reset(time.Duration(a.subscribers.Load()) * a.pollPause)
			}
		case <-beat.C:
			s.heartbeat()
		case <-check.C:
			if caller.tokenLapsed() {
				s.cut("the token is no longer valid; reconnect with a current one")
				return nil
			}
			unready++
			if a.authority.Ready() == nil {
				unready = 0
			} else if unready >= unreadyChecks {
				s.cut(cutUnready)
				return nil
			}
		case <-caller.key.Revoked().Done():
			s.cut("the API key was revoked or its permissions changed")
			return nil
		case <-a.stopping:
			s.cut("the node is shutting down")
			return nil
		case <-r.Context().Done():
			return nil
		}
	}
}

const cutUnready = "the node is not ready"

// isReconnectingEventSource recognizes a standard SSE client, which retries a closed stream but gives up for
// good after a 503.
func isReconnectingEventSource(r *http.Request) bool {
	return r.Header.Get("Last-Event-ID") != "" && strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

func (a *api) openStream(w http.ResponseWriter, from lease.EventID) *stream {
	h := w.Header()
	a.setHeaders(h, []string{"text/event-stream"}, "")
	h.Set("X-Accel-Buffering", "no")
	h.Set("Highwater-Heartbeat-Ms", strconv.FormatInt(a.keepAlive.Milliseconds(), 10))
	h.Set("Connection", "close") // so that a TCP balancer picks a node again when the client resumes
	w.WriteHeader(http.StatusOK)
	s := &stream{w: w, control: http.NewResponseController(w), slow: a.slowReader, stuck: a.stuckReader, position: from}
	s.limits = a.limits
	s.start()
	return s
}

// firstEvents returns the first batch of a stream, and replaces a zero q.after with the current position.
// If q.after is ahead of this node, it waits for the node to catch up.
func (a *api) firstEvents(ctx context.Context, q *eventsQuery) (
	events []lease.Event, next lease.EventID, more <-chan struct{}, err error,
) {
	if err := a.checkReady(); err != nil {
		return nil, next, nil, err
	}
	if q.after == (lease.EventID{}) {
		if q.after, err = a.authority.Position(); err != nil {
			return nil, next, nil, err
		}
	}
	timeout := time.NewTimer(catchUpTimeout)
	defer timeout.Stop()
	for {
		events, next, more, err := a.authority.Events(q.after, q.prefix, q.types, eventBatch)
		if err != nil || next != q.after || len(events) > 0 {
			return events, next, more, err
		}
		at, err := a.authority.Position()
		if err != nil {
			return nil, next, nil, err
		}
		if q.after.Index <= at.Index {
			return events, next, more, nil
		}
		select {
		case <-more:
		case <-timeout.C:
			if err := a.checkReady(); err != nil {
				// Report that this node is not ready, instead of events-gone, because other nodes may know the event
				// ID.
				return nil, next, nil, err
			}
			// This node is ready and still has not reached the event ID, so report events-gone. Asking for the zero ID
			// produces that error, because the zero ID is never part of the cluster's history.
			return a.authority.Events(lease.EventID{}, q.prefix, q.types, eventBatch)
		case <-ctx.Done():
			return nil, next, nil, ctx.Err()
		}
	}
}
