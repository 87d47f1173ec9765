package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/lease"
)

type fenceProxy struct {
	Target        string        `arg:"" help:"The service: http://HOST:PORT or https://HOST:PORT."`
	Listen        string        `required:"" placeholder:"ADDR" help:"Address to listen on, as HOST:PORT."`
	Rule          []string      `required:"" sep:"none" placeholder:"'METHODS /path/{x} => invoices/{x}'" help:"Maps requests to a resource. Repeatable; the first match wins. Unmatched writes are rejected."`
	LiteralPaths  bool          `help:"The service decodes a path once and takes it literally, as an object store does. Allows punctuation in paths."`
	StateDir      string        `required:"" placeholder:"D" help:"Directory that stores the marks."`
	DrainTimeout  time.Duration `default:"10s" help:"How long a new token waits for older requests."`
	Quarantine    time.Duration `default:"1m" help:"How long new tokens are blocked after a request with an unknown outcome. Must exceed the slowest request."`
	BackendHeader string        `placeholder:"NAME: VALUE" help:"Secret header to send to the service. Prefer the environment variable."`
	LogLevel      string        `enum:"debug,info,warn,error" default:"info" help:"debug, info, warn or error."`
	LogFormat     string        `enum:"text,json" default:"text" help:"text or json, on stderr."`

	// In an operator's shell, HIGHWATER_TLS_CERT is a client certificate for the cluster.
	TLSCert string `name:"tls-cert" env:"-" placeholder:"FILE" help:"Serve TLS with this certificate. It is reloaded when it changes."`
	TLSKey  string `name:"tls-key" env:"-" placeholder:"FILE" help:"TLS key of the certificate."`
}

// Help is called by kong.
func (*fenceProxy) Help() string {
	return `A writer sends its token in the header Fencing-Token. An unmodified tool instead addresses the service with
http://, and has http_proxy=http://fence:TOKEN@ADDR in its environment.

Example:

  highwater fence proxy https://store:9000 --listen :8080 --state-dir marks \
    --literal-paths --rule '* /exports/{key...} => exports'`
}

// Validate is called by kong.
func (p *fenceProxy) Validate() error {
	// The library would take zero for the default.
	if p.DrainTimeout <= 0 {
		return lease.BadRequest("--drain-timeout", "must be above 0")
	}
	if p.Quarantine <= 0 {
		return lease.BadRequest("--quarantine", "must be above 0")
	}
	return nil
}

// Run guards a service until ctx ends.
func (p *fenceProxy) Run(ctx context.Context, out *streams) error {
	logger := out.newLogger("fence", p.LogLevel, p.LogFormat)
	if out.daemon != nil {
		out.daemon.SetStopTimeout(p.DrainTimeout)
	}
	config := fencehttp.Config{
		Target: p.Target, Rules: p.Rule, StateDir: p.StateDir, DrainTimeout: p.DrainTimeout, Quarantine: p.Quarantine,
		BackendHeader: p.BackendHeader, MemoryLimit: server.AdoptMemoryLimit(), Logger: logger,
		LiteralPaths: p.LiteralPaths,
	}
	scheme := "http://"
	if p.TLSCert != "" || p.TLSKey != "" {
		files := setting.TLSFiles{Cert: p.TLSCert, Key: p.TLSKey, Flags: [3]string{"--tls-cert", "--tls-key"}}
		reloading, stop, err := server.ProxyTLS(files, logger)
		if err != nil {
			return err
		}
		defer stop()
		config.TLS, scheme = reloading, "https://"
	}
	proxy, err := fencehttp.New(config)
	if err != nil {
		return flagOf(err)
	}
	listener, err := net.Listen("tcp", p.Listen)
	if err != nil {
		return errors.Join(fmt.Errorf("--listen: %w", err), proxy.Close())
	}
	logger.Info("guarding", "at", scheme+listener.Addr().String())
	served := make(chan error, 1)
	go func() { served <- proxy.Serve(listener) }()
	select {
	case err := <-served:
		return errors.Join(err, proxy.Close())
	case <-ctx.Done():
		logger.Info("shutting down")
	}
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.DrainTimeout)
	defer cancel()
	err = proxy.Shutdown(stopping)
	if e := <-served; !errors.Is(e, http.ErrServerClosed) {
		err = errors.Join(err, e)
	}
	return err
}
