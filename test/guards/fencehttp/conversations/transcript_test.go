package conversations

import (
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// failed marks a line of a transcript that no conversation expects.
const failed = "FAILED"

// ignoredHeaders are the differences in every conversation, with their reasons.
var ignoredHeaders = map[string]string{
	"Connection":        "it belongs to one hop",
	"Keep-Alive":        "it belongs to one hop",
	"Expect":            "the proxy responds to it for a body that it buffers",
	"Content-Length":    "each hop frames a body in its own way; a request's declared length is compared",
	"Fencing-Token":     "the service gets the token",
	"X-Forwarded-For":   "the proxy sets it",
	"X-Forwarded-Host":  "the proxy sets it",
	"X-Forwarded-Proto": "the proxy sets it",
}

// varying matches what differs between any two runs, even without a proxy.
var varying = regexp.MustCompile(`run-[A-Z2-7]+|X-Amz-(Date|Credential|Signature)=[^& ]*|` +
	`\b(Authorization|Date|X-Amz-Date|Last-Modified|X-Amz-Request-Id|X-Amz-Id-2|X-Ratelimit-\w+):\[[^]]*]`)

// transcript is what the client and the service saw of one conversation.
type transcript struct {
	mu    sync.Mutex
	lines []string
}

func (t *transcript) note(format string, args ...any) {
	line := varying.ReplaceAllString(fmt.Sprintf(format, args...), "…") + "\n"
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines = append(t.lines, line)
}

// String sorts the lines, because requests can be concurrent.
func (t *transcript) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.Join(slices.Sorted(slices.Values(t.lines)), "")
}

func describeHeader(h http.Header) string {
	h = h.Clone()
	maps.DeleteFunc(h, func(name string, values []string) bool { return ignoredHeaders[name] != "" || len(values) == 0 })
	return strings.TrimPrefix(fmt.Sprint(h), "map")
}

// describeBody reads a body to its end.
func describeBody(body io.Reader) string {
	sum := crc32.NewIEEE()
	n, err := io.Copy(sum, body)
	if err != nil {
		return "a broken body"
	}
	return fmt.Sprintf("%d bytes with checksum %x", n, sum.Sum32())
}

var storeError = regexp.MustCompile(`<Code>\w+</Code>`)

// noteResponse reads a response to its end.
func (t *transcript) noteResponse(label string, resp *http.Response) {
	defer resp.Body.Close()
	var body string
	switch kind := resp.Header.Get("Content-Type"); {
	case strings.HasPrefix(kind, "application/xml"): // with the request's ID
		text, _ := io.ReadAll(resp.Body)
		body = string(storeError.Find(text))
	case kind == "application/problem+json":
		t.note("%s: client got the proxy's %d", label, resp.StatusCode)
		return
	case resp.Request.Method == http.MethodHead:
		body = fmt.Sprint("the length ", resp.ContentLength)
	default:
		body = describeBody(resp.Body)
	}
	t.note("%s: client got %d, %s, headers %s, trailers %s",
		label, resp.StatusCode, body, describeHeader(resp.Header), describeHeader(resp.Trailer))
}
