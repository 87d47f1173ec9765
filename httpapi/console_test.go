package httpapi

import (
	"regexp"
	"strings"
	"testing"
)

// The page loads only its own files, cannot turn data into script, and cannot be framed.
func TestConsoleIsIsolated(t *testing.T) {
	_, addr := serve(t)
	page := send(t, addr, "GET", "/", "")
	files := regexp.MustCompile(`(?:src|href)="([^"#]*)"`).FindAllStringSubmatch(string(page.body), -1)
	if len(files) != 3 {
		t.Errorf("the page loads %v", files)
	}
	answers := []response{page}
	for _, file := range files {
		if file[1] != "data:," { // no icon
			answers = append(answers, send(t, addr, "GET", "/"+file[1], ""))
		}
	}
	for _, a := range answers {
		policy := a.Header.Get("Content-Security-Policy")
		if a.StatusCode != 200 || a.Header.Get("Referrer-Policy") != "no-referrer" || strings.Contains(policy, "unsafe") ||
			!strings.Contains(policy, "default-src 'none'") || !strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%d %v", a.StatusCode, a.Header)
		}
	}
}
