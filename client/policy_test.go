package client

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/client/internal/policy"
)

// ms is a time in retries.json, which describes its own format.
type ms float64

func (m ms) duration() time.Duration { return time.Duration(m * ms(time.Millisecond)) }

func inMS(d time.Duration) ms { return ms(d.Round(time.Millisecond).Milliseconds()) }

type retryVectors struct {
	Responses map[string]vectorResponse
	Cases     []struct {
		Name          string
		Endpoints     int
		MoreAddresses int `json:"more_addresses"`
		Random        float64
		Calls         []vectorCall
	}
}

type vectorResponse struct {
	Outcome    policy.Outcome
	RetryAfter ms `json:"retry_after"`
	Position   int
	KeyFile    bool `json:"key_file"`
	Status     int
	Headers    map[string]string
	Body       json.RawMessage
}

func (r vectorResponse) failure() policy.Failure {
	return policy.Failure{Outcome: r.Outcome, RetryAfter: r.RetryAfter.duration(), Position: r.Position}
}

type vectorCall struct {
	Kind                          policy.Kind
	Timeout                       *ms
	After, Queued, Patience, Ends ms
	Waiters                       int
	Script                        [][]any
	Sent                          [][2]ms
	Result                        string
}

func readRetryVectors(t *testing.T) (v retryVectors) {
	text, err := os.ReadFile("../clients/testdata/retries.json")
	if err = cmp.Or(err, json.Unmarshal(text, &v)); err != nil || len(v.Cases) == 0 {
		t.Fatalf("read %d cases: %v", len(v.Cases), err)
	}
	return v
}

func TestResponsesAreClassifiedLikeTheVectors(t *testing.T) {
	keyFile := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(keyFile, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range readRetryVectors(t).Responses {
		if want.Status == 0 {
			continue
		}
		config := Config{Endpoints: []string{"http://n1"}, HTTP: new(http.Client)}
		if want.KeyFile {
			config.APIKeyFile = keyFile
		}
		c, err := New(config)
		if err != nil {
			t.Fatal(err)
		}
		resp := &http.Response{StatusCode: want.Status, Header: http.Header{}}
		resp.Body = io.NopCloser(bytes.NewReader(want.Body))
		for field, value := range want.Headers {
			resp.Header.Set(field, value)
		}
		if got := c.reloadKeyAfter401(batchRequest.refused(resp)).forPolicy(); got != want.failure() {
			t.Errorf("%s: got %+v, want %+v", name, got, want.failure())
		}
	}
}

func TestPolicyFollowsTheVectors(t *testing.T) {
	vectors := readRetryVectors(t)
	for _, test := range vectors.Cases {
		t.Run(test.Name, func(t *testing.T) {
			cluster := policy.NewCluster(test.Endpoints, func() float64 { return test.Random })
			cluster.Resize(test.Endpoints + test.MoreAddresses)
			var now time.Duration
			for i, want := range test.Calls {
				began := now + want.After.duration()
				sent, result, end := vectors.run(cluster, want, began)
				now = end
				if !slices.Equal(sent, want.Sent) || result != want.Result || inMS(end-began) != want.Ends {
					t.Errorf("call %d: sent %v, %s at %v; want %v, %s at %v",
						i, sent, result, inMS(end-began), want.Sent, want.Result, want.Ends)
				}
			}
		})
	}
}

// run drives one call on a fake clock.
func (v retryVectors) run(
	cluster *policy.Cluster, c vectorCall, began time.Duration,
) (sent [][2]ms, result string, now time.Duration) {
	now, timeout, end := began, policy.Never, policy.Never
	if c.Timeout != nil {
		timeout, end = c.Timeout.duration(), began+c.Timeout.duration()
	}
	if c.Kind == policy.Write && !cluster.Admit(now, c.Queued.duration(), timeout) {
		return nil, "not-applied", now
	}
	call := cluster.Begin(now, policy.Request{
		Kind: c.Kind, Timeout: timeout, RetryFor: timeout, Patience: c.Patience.duration(),
	})
	call.Waiters = c.Waiters
	type arrival struct {
		at       time.Duration
		attempt  policy.Attempt
		response vectorResponse
	}
	arrivals := []arrival{{at: policy.Never}}
	for !call.Over() {
		next := arrivals[0]
		if now = min(end, next.at, call.Due); now == end {
			break
		}
		if now == next.at {
			if o := next.response.Outcome; o == "success" || o == policy.Decided {
				call.Settled(now, next.attempt)
				return sent, "settled", now
			}
			call.Failed(now, next.attempt, next.response.failure())
			arrivals = arrivals[1:]
		} else if a, ok := call.Start(now); ok {
			sent = append(sent, [2]ms{inMS(now - began), ms(a.Endpoint)})
			if step := c.Script[min(a.Number, len(c.Script))-1]; step != nil {
				at := now + ms(step[1].(float64)).duration()
				arrivals = append(arrivals, arrival{at, a, v.Responses[step[0].(string)]})
				slices.SortStableFunc(arrivals, func(a, b arrival) int { return cmp.Compare(a.at, b.at) })
			}
		}
	}
	switch call.GiveUp(now); {
	case call.Refused():
		return sent, "refused", now
	case call.InDoubt():
		return sent, "unknown", now
	}
	return sent, "not-applied", now
}

func FuzzRetryAfter(f *testing.F) {
	f.Add("4", "")
	f.Add("Fri, 31 Dec 9999 10:00:07 GMT", "Tue, 01 Dec 2026 10:00:00 GMT")
	f.Fuzz(func(t *testing.T, text, date string) {
		if d := retryAfter(http.Header{"Retry-After": {text}, "Date": {date}}); d < 0 || d > maxRetryAfter {
			t.Errorf("got %v", d)
		}
	})
}
