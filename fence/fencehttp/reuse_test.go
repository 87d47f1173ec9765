package fencehttp_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
)

func TestConnectionIsReusedOnlyAfterACompleteUpload(t *testing.T) {
	for name, rule := range map[string]string{"guarded": "* /invoices/{id} => {id}", "exempt": "* /invoices/{id} => -"} {
		t.Run(name, func(t *testing.T) { testReuse(t, rule) })
	}
}

func testReuse(t *testing.T, rule string) {
	s := newService(t)
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/invoices/early" {
			w.WriteHeader(http.StatusEarlyHints) // ReverseProxy clears the headers after this
			w.Header().Set("Connection", "close")
			http.NewResponseController(w).Flush()
		}
		io.Copy(io.Discard, r.Body)
	}
	p := start(t, s, func(c *fencehttp.Config) { c.Rules = []string{rule} })
	p.serve()
	conn, body := p.dial(""), strings.Repeat("x", 200<<10)
	in := bufio.NewReader(conn)
	closes := func(path, sent string) bool {
		io.WriteString(conn, line("PUT", path, "Fencing-Token: 42", fmt.Sprint("Content-Length: ", len(body)))+sent)
		for {
			resp, err := http.ReadResponse(in, nil)
			testkit.Must(t, err)
			if resp.StatusCode == http.StatusOK {
				return resp.Close
			}
		}
	}
	for i := range 20 {
		if closes("/invoices/B", body) {
			t.Fatalf("complete upload %d closed the connection, want it reused", i)
		}
	}
	if !closes("/invoices/early", body[:len(body)/2]) {
		t.Error("a response in mid-upload kept the connection, want it closed")
	}
}
