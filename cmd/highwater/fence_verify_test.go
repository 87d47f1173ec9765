package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
)

func TestVerifyRestoresTheValueAfterItsTerminalCloses(t *testing.T) {
	testkit.SkipIfShort(t, "starts the binary")
	t.Parallel()
	const value = "two\nlines\n"
	for name, interrupt := range map[string]func(process *os.Process, reader io.Closer){
		"hang-up":     func(p *os.Process, _ io.Closer) { p.Signal(syscall.SIGHUP) },
		"closed pipe": func(_ *os.Process, r io.Closer) { r.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			var mu sync.Mutex
			document, busy := value, false
			wrote := make(chan struct{})
			first := sync.OnceFunc(func() { close(wrote) })
			resume := make(chan struct{})
			service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if string(body) == "1002" {
					first()
					<-resume
				}
				mu.Lock()
				defer mu.Unlock()
				switch {
				case r.Method == http.MethodGet:
					io.WriteString(w, document)
				case string(body) == "1002" && !busy: // makes the check print a note
					busy = true
					document = "1002"
					w.Header().Set("Retry-After", "1")
					w.WriteHeader(http.StatusServiceUnavailable)
				default:
					document = string(body)
				}
			}))
			defer service.Close()
			proxy, err := fencehttp.New(fencehttp.Config{
				Target: service.URL, Rules: []string{"* /{x} => {x}"}, StateDir: filepath.Join(t.TempDir(), "state"),
				Quarantine: time.Millisecond, // after the service's 503
			})
			must(t, err)
			defer proxy.Close()
			guard := httptest.NewServer(proxy)
			defer guard.Close()
			paths := filepath.Join(t.TempDir(), "paths.json")
			if err := os.WriteFile(paths, fmt.Appendf(nil, `{"read": {"http": {"url": "%s/{resource}"}}, "paths": [{"name": "put",
				"http": {"url": "%s/{resource}", "headers": {"Fencing-Token": "{token}"}, "body": "{value}"}}]}`, service.URL, guard.URL), 0o600); err != nil {
				t.Fatal(err)
			}

			cmd := exec.Command(command(t), "fence", "verify", guard.URL, "--dev", "--paths", paths, "--resource", "doc")
			reader, err := cmd.StderrPipe()
			must(t, err)
			p := testkit.Start(t, cmd)
			<-wrote
			interrupt(cmd.Process, reader)
			close(resume)
			if p.Wait(t) == exitDone && name == "hang-up" {
				t.Error("it says that the guard holds")
			}
			mu.Lock()
			defer mu.Unlock()
			if document != value {
				t.Errorf("%q is left, want %q", document, value)
			}
		})
	}
}
