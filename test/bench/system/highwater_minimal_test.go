package system

import (
	"bufio"
	"strings"
	"testing"
)

const (
	created  = "HTTP/1.1 201 Created\r\nContent-Length: 2\r\nDate: today\r\n\r\n{}"
	conflict = "HTTP/1.1 409 Conflict\r\nContent-Length: 4\r\n\r\nheld"
)

func TestRefusalIsAnErrorAndKeepsTheConnectionUsable(t *testing.T) {
	r := bufio.NewReader(strings.NewReader(conflict + created))
	if _, err := readResponse(r); err == nil || !strings.Contains(err.Error(), "held") {
		t.Errorf("got %v, want the refusal", err)
	}
	if body, err := readResponse(r); string(body) != "{}" || err != nil {
		t.Errorf("got %q, %v", body, err)
	}
}

func FuzzReadResponse(f *testing.F) {
	f.Add(created)
	f.Add(conflict)
	f.Fuzz(func(t *testing.T, response string) {
		body, err := readResponse(bufio.NewReader(strings.NewReader(response)))
		if err == nil && !(strings.HasPrefix(response, "HTTP/1.1 2") && strings.Contains(response, "\n"+string(body))) {
			t.Errorf("accepted the body %q", body)
		}
	})
}
