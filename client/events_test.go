package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

const eventAt = "0011223344556677-%d-1"

func eventText(n int) string {
	return fmt.Sprintf("event: granted\nid: "+eventAt+"\ndata: {\"resource\":\"a\",\"token\":%d}\n\n", n, n)
}

// stream responds with a stream that then ends.
func stream(from *[]string, text string) step {
	return func(r *http.Request) (*http.Response, error) {
		*from = append(*from, r.Header.Get("Last-Event-ID"))
		return say(200, text, "Content-Type", "text/event-stream")(r)
	}
}

// A subscription delivers each event once, across nodes that stop, cut the stream, lag or die. It reports events that
// are no longer available.
func TestEventsResumeAcrossNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var from []string
		begin := ": from " + fmt.Sprintf(eventAt, 1) + "\n\n"
		s := (&script{}).then(
			notDialled,
			stream(&from, begin+": alive\n\n"), // nothing has happened yet
			noLeader,
			say(429, problem("too-busy", 429, ""), "Retry-After", "1"),
			stream(&from, begin+eventText(2)+eventText(3)+"event: cut\ndata: {\"reason\":\"r\"}\n\n"),
			stream(&from, ": from x\n\n"+eventText(4)), // no node says so
			stream(&from, ": from "+fmt.Sprintf(eventAt, 3)+"\n\n"+eventText(4)+eventText(5)[:20]),
			say(410, problem("events-gone", 410, `,"oldest":"`+fmt.Sprintf(eventAt, 9)+`"`)),
		)
		c := newClient(t, s, client.Config{})
		var got []uint64
		var last error
		begun := 0
		for e, err := range c.Events(t.Context(), client.EventsRequest{}, func(lease.EventID) { begun++ }) {
			last = err
			if err == nil {
				got = append(got, e.ID.Index)
			}
		}
		var e *lease.Error
		if fmt.Sprint(got) != "[2 3 4]" || begun != 1 ||
			!errors.As(last, &e) || e.Code != lease.CodeEventsGone || e.Oldest.Index != 9 {
			t.Errorf("%v, began %d times, %v", got, begun, last)
		}
		want := []string{"", fmt.Sprintf(eventAt, 1), fmt.Sprintf(eventAt, 3), fmt.Sprintf(eventAt, 3)}
		if fmt.Sprint(from) != fmt.Sprint(want) {
			t.Errorf("asked from %q, want %q", from, want)
		}
	})
}

// The client abandons a silent stream. A subscription ends with its context, or when the caller stops reading.
func TestEventsEndWithTheirContextOrReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var from []string
		silent := func(r *http.Request) (*http.Response, error) {
			body, w := io.Pipe()
			go func() {
				io.WriteString(w, ": from "+fmt.Sprintf(eventAt, 1)+"\n\n")
				<-r.Context().Done()
				w.CloseWithError(r.Context().Err())
			}()
			return streaming(body)(r)
		}
		s := (&script{}).then(silent, stream(&from, ": from "+fmt.Sprintf(eventAt, 1)+"\n\n"+eventText(2)+eventText(3)))
		c := newClient(t, s, client.Config{})
		for e, err := range c.Events(t.Context(), client.EventsRequest{Prefix: "a", Types: []lease.EventType{lease.EventGranted}}, nil) {
			if err != nil || e.ID.Index != 2 {
				t.Errorf("%+v, %v", e, err)
			}
			break
		}
		if len(s.sent) != 2 {
			t.Errorf("sent %v", s.sent)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var last error
		begin := stream(&from, ": from "+fmt.Sprintf(eventAt, 1)+"\n\n")
		c = newClient(t, (&script{}).then(begin, notDialled), client.Config{})
		for _, err := range c.Events(ctx, client.EventsRequest{}, nil) {
			last = err
		}
		if !errors.Is(last, context.DeadlineExceeded) {
			t.Errorf("%v", last)
		}
		// A caller with the wrong endpoints gets an error.
		c = newClient(t, (&script{}).then(notDialled), client.Config{RetryFor: 5 * time.Second})
		begun := time.Now()
		for _, err := range c.Events(t.Context(), client.EventsRequest{}, nil) {
			last = err
		}
		took := time.Since(begun)
		if !errors.Is(last, lease.ErrNoLeader) || took < 3*time.Second || took > 8*time.Second {
			t.Errorf("%v after %v", last, took)
		}
	})
}

// streaming responds with a stream that stays open. header is an optional heartbeat interval.
func streaming(body *io.PipeReader, header ...string) step {
	return func(r *http.Request) (*http.Response, error) {
		context.AfterFunc(r.Context(), func() { body.Close() })
		h := http.Header{"Content-Type": {"text/event-stream"}, "Highwater-Heartbeat-Ms": header}
		return &http.Response{StatusCode: 200, Header: h, Body: body}, nil
	}
}

func TestSilentStreamResumesFromItsLastHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var from []string
		body, w := io.Pipe()
		go fmt.Fprintf(w, ": from "+eventAt+"\n\n: alive\nid: "+eventAt+"\n\nid: "+eventAt, 1, 500, 600)
		s := new(script).then(say(200, "not a stream"), streaming(body, "1000"), stream(&from, eventText(501)))
		began := time.Now()
		for _, err := range newClient(t, s, client.Config{}).Events(t.Context(), client.EventsRequest{}, nil) {
			check(t, err)
			break
		}
		if from[0] != fmt.Sprintf(eventAt, 500) || s.sent[2] != "GET n3" || time.Since(began) > 2100*time.Millisecond {
			t.Errorf("resumed from %v after %v; sent %v", from, time.Since(began), s.sent)
		}
	})
}

func TestObserveRereadsTheLeaderAfterMissedEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := stream(new([]string), ": from "+fmt.Sprintf(eventAt, 1)+"\n\n")
		s := new(script).then(
			begin, renewed, say(410, problem("events-gone", 410, "")),
			begin, say(404, problem("not-held", 404, "")), forbidden)
		var got []string
		for leader, err := range newClient(t, s, client.Config{}).Election("a/b").Observe(t.Context()) {
			got = append(got, fmt.Sprint(leader.Token, err))
		}
		if fmt.Sprint(got) != "[8 <nil> 0 <nil> 0 forbidden: d]" {
			t.Errorf("observed %q", got)
		}
	})
}

// Whatever a stream contains, the client reconnects from a valid position.
func FuzzEventStream(f *testing.F) {
	f.Add(": from " + fmt.Sprintf(eventAt, 1) + "\n\n" + eventText(2) + "event: cut\n\n")
	f.Add("id: x\r\n\r\nevent: granted\ndata: {\n\n")
	f.Fuzz(func(t *testing.T, text string) {
		synctest.Test(t, func(t *testing.T) {
			var from []string
			var last error
			c := newClient(t, new(script).then(stream(&from, text), stream(&from, ""), lost), client.Config{})
			for _, last = range c.Events(t.Context(), client.EventsRequest{}, nil) {
			}
			if _, err := lease.ParseEventID("id", from[1]); err != nil && from[1] != "" || last == nil {
				t.Errorf("resumed from %q and ended with %v", from, last)
			}
		})
	})
}
