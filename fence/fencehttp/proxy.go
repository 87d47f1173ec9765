package fencehttp

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp/internal/gate"
	"github.com/highwater/highwater/fence/fencehttp/internal/rules"
	"github.com/highwater/highwater/fence/fencehttp/internal/store"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/lease"
)

const (
	// maxHeader limits a request's first line and headers, in bytes.
	maxHeader     = 64 << 10
	headerTimeout = 10 * time.Second
	idleTimeout   = 2 * time.Minute
	// stallTimeout is how long a guarded request's client may pause while it sends the body or reads the response.
	stallTimeout = 30 * time.Second
)

// Proxy guards one HTTP service. Call [Proxy.Serve], which also limits connections and evicts slow clients, or use it
// as an http.Handler.
type Proxy struct {
	rules      rules.Rules
	match      func(*http.Request) (rules.Result, error)
	store      *store.Store
	gates      *gate.Set
	backend    *httputil.ReverseProxy
	target     *url.URL
	secret     struct{ name, value string } // Config.BackendHeader
	adminKey   string
	logger     hclog.Logger
	rejections *rejectionLog
	tls        *tls.Config
	limits     *overload.Limiter
	http       http.Server
	stall      time.Duration
}

// New creates a proxy and opens its state directory. The caller must call Shutdown or Close.
func New(c Config) (*Proxy, error) {
	p := &Proxy{logger: c.Logger, tls: c.TLS, stall: stallTimeout}
	if p.logger == nil {
		p.logger = hclog.NewNullLogger()
	}
	err := p.configure(c)
	if err != nil {
		return nil, err
	}
	p.rejections = &rejectionLog{logger: p.logger, quotas: map[lease.Code]logQuota{}}
	p.limits = newLimiter(c.MemoryLimit, p.logger)
	if p.store, err = store.Open(c.StateDir); err != nil {
		return nil, err
	}
	if p.adminKey, err = p.store.AdminKey(); err == nil {
		drainTimeout, quarantine := cmp.Or(c.DrainTimeout, DefaultDrainTimeout), cmp.Or(c.Quarantine, DefaultQuarantine)
		p.gates, err = gate.NewSet(p.store, drainTimeout, quarantine, p.limits)
	}
	if err != nil {
		return nil, errors.Join(err, p.store.Close())
	}
	if c.Transport == nil {
		c.Transport = newTransport()
	}
	debug := p.logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug})
	p.backend = &httputil.ReverseProxy{
		Rewrite: p.rewrite, Transport: c.Transport, ModifyResponse: p.modifyResponse, ErrorHandler: p.backendFailed,
		ErrorLog: debug,
	}
	p.http = http.Server{
		Handler: p, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		ErrorLog: debug,
	}
	return p, nil
}

// Serve accepts connections on l until Shutdown or Close, and then closes l and returns http.ErrServerClosed. Call it
// only once.
func (p *Proxy) Serve(l net.Listener) error {
	if p.tls != nil {
		l = tlsListener{l, p}
	}
	return p.limits.Serve(&p.http, l)
}

// Shutdown stops accepting connections, waits for the requests in flight until ctx is done, and calls Close. The next
// proxy quarantines the requests that have not finished.
func (p *Proxy) Shutdown(ctx context.Context) error {
	err := p.http.Shutdown(ctx)
	if err != nil {
		err = fmt.Errorf("requests still in flight; their resources will be quarantined after a restart: %w", err)
	}
	return errors.Join(err, p.Close())
}

// Close closes all connections and releases the state directory.
func (p *Proxy) Close() error { return errors.Join(p.http.Close(), p.gates.Close(), p.store.Close()) }

// ServeHTTP forwards or rejects a request.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := p.handle(w, r)
	if err == nil {
		return
	}
	if errors.Is(err, r.Context().Err()) {
		panic(http.ErrAbortHandler) // the client disconnected while it waited; returning would send 200
	}
	if e := problem(err); e.Code == lease.CodeInternal {
		p.logger.Error("a guarded request was refused", "method", r.Method, "path", r.URL.Path, "error", err)
		err = &lease.Error{Code: lease.CodeInternal, Applied: e.Applied, Detail: "see the proxy's log"}
	} else if e.Code != lease.CodeTooBusy { // which is logged as a limit
		p.logRejection(r, e)
	}
	Error(w, err)
}

// handle serves a request, or returns why it is rejected.
func (p *Proxy) handle(w http.ResponseWriter, r *http.Request) error {
	if err := p.checkDestination(r); err != nil {
		return err
	}
	if err := adoptCredentials(r); err != nil {
		return err
	}
	if strings.HasPrefix(r.URL.EscapedPath(), adminPrefix) {
		return p.serveAdmin(w, r)
	}
	if err := checkLength(w, r); err != nil {
		return err
	}
	resource, err := p.resourceOf(r)
	if err != nil {
		return err
	}
	var token fence.Token
	if resource != "" {
		if token, err = requestToken(r, resource); err != nil {
			return err
		}
	}
	release, err := p.reserve(r, resource != "")
	if err != nil {
		return err
	}
	defer release()
	if _, found := proxyPassword(r); found {
		w = metadataWriter{w}
	}
	if resource == "" {
		p.backend.ServeHTTP(w, r.WithContext(new(exchange).context(r.Context())))
		return nil
	}
	if hasSmallBody(r) {
		if err := p.bufferBody(w, r, token); err != nil {
			return err
		}
	}
	ticket, err := p.gates.Enter(r.Context(), token)
	if err == nil {
		p.forward(w, r, ticket)
	}
	return err
}

// carriesHTTP matches Upgrade headers that could tunnel unchecked HTTP requests, and lists of protocols.
var carriesHTTP = regexp.MustCompile(`,|^\s*(h2|h3|http|tls)`)

// resourceOf returns the resource that a request writes to, or "" if it needs no token.
func (p *Proxy) resourceOf(r *http.Request) (string, error) {
	if err := checkHeaders(r, p.secret.name); err != nil {
		return "", err
	}
	match, err := p.match(r)
	if err != nil {
		return "", err
	}
	// Check all Upgrade headers: ReverseProxy forwards only the first.
	upgrade := strings.ToLower(strings.Join(r.Header.Values("Upgrade"), ","))
	switch {
	case upgrade == "h2c":
		// Some clients offer h2c with every first request. A server may ignore the offer (RFC 9110, section 7.8).
		r.Header.Del("Upgrade")
	case upgrade != "" && !match.Exempt:
		return "", &lease.Error{Code: lease.CodeNoRule, Detail: "a protocol upgrade requires a rule with the resource -"}
	case carriesHTTP.MatchString(upgrade):
		return "", lease.BadRequest("Upgrade", "must name one protocol that does not carry HTTP, such as websocket")
	}
	return match.Resource, nil
}
