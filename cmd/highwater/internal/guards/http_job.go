package guards

import (
	"crypto/tls"
	"net/http"
)

// UseAsHTTPProxy is Trust for the proxy through which a job will write. That is reached without the HTTP proxy of the
// environment.
//
// A seal calls offer with the user that names its lease in the proxy's URL, or with "" if the proxy offers none.
func (t *Target) UseAsHTTPProxy(load func() (*tls.Config, error), offer func(user string)) {
	direct := proxyTransport.Clone()
	direct.Proxy = nil
	t.kind = httpKind(jobTransport{trusting(direct, load), offer})
}

type jobTransport struct {
	base  http.RoundTripper
	offer func(user string)
}

func (t jobTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.base.RoundTrip(r)
	if err == nil {
		t.offer(resp.Header.Get("Fencing-Proxy-User"))
	}
	return resp, err
}
