package controlplane

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"testing"
)

// These requests go to the first server, as the administrator. They cost far less than a run of kubectl.

// Get decodes the object or list at a path of the API.
func (p *Plane) Get(path string, result any) error {
	body, err := p.send(context.Background(), p.client, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	return json.NewDecoder(body).Decode(result)
}

// Create adds an object to the collection at a path.
func (p *Plane) Create(path string, object any) error {
	text, err := json.Marshal(object)
	if err != nil {
		return err
	}
	body, err := p.send(context.Background(), p.client, http.MethodPost, path, text)
	if err != nil {
		return err
	}
	return body.Close()
}

// Watch calls changed for each object of the collection at a path, and again for each change, until the test ends. The
// calls do not overlap.
func Watch[T any](t testing.TB, p *Plane, path string, changed func(*T)) {
	ctx, done := t.Context(), make(chan struct{})
	body, err := p.send(ctx, &http.Client{Transport: p.client.Transport}, http.MethodGet, path+"?watch=1&resourceVersion=0&timeoutSeconds=86400", nil)
	must(t, err)
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		defer body.Close()
		for events := json.NewDecoder(body); ; {
			var event struct{ Object T }
			if err := events.Decode(&event); err != nil {
				if ctx.Err() == nil {
					t.Errorf("watch %s: %v", path, err)
				}
				return
			}
			changed(&event.Object)
		}
	}()
}

func (p *Plane) send(ctx context.Context, client *http.Client, method, path string, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, p.Servers[0].URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body) // the status says enough
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return response.Body, nil
}
