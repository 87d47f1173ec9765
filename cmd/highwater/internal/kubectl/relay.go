package kubectl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
)

// A relay reaches a node's API by carrying HTTP/2 without TLS over one kubectl exec. A process in the pod receives the
// requests, adds the pod's API key, and forwards them to the node, whose certificate it verifies. So no secret leaves
// Kubernetes, and the operator's machine needs no route to the pods.

// relayReady is the path that a client requests to test that the relay in a pod is running. The relay forwards every
// other path to the node.
const relayReady = "/relay"

func relayProtocols() *http.Protocols {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	return protocols
}

// Relay returns a connection to the API of the node in a pod. The connection outlives ctx, and closing it ends kubectl.
func (c Client) Relay(ctx context.Context, pod string) (*http.ClientConn, error) {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	ours, theirs := net.Pipe()
	var stderr bytes.Buffer
	command := c.command(life, execArgs(pod, true, "recover-volumes", "relay")...)
	command.Stdout, command.Stderr = theirs, &stderr
	stdin, err := command.StdinPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		kill()
		return nil, err
	}
	exited := make(chan error, 1)
	go func() {
		// Kill kubectl when the caller closes the relay. After a copy error, kubectl is already exiting, so let it
		// finish printing its error message.
		if _, err := io.Copy(stdin, theirs); err == nil {
			kill()
		}
	}()
	go func() {
		defer kill()
		exited <- command.Wait()
		theirs.Close()
	}()
	defer context.AfterFunc(ctx, kill)()
	relay, err := openRelay(ctx, ours)
	if err != nil {
		ours.Close()
		exit := <-exited
		if ctx.Err() != nil {
			exit = errNoResponse
		}
		err = explain("exec", cmp.Or(exit, err), stderr.String())
		if errors.As(err, new(*ExitError)) && c.hasOldImage(ctx, pod) {
			err = ErrOldImage
		}
		return nil, err
	}
	return relay, nil
}

func openRelay(ctx context.Context, conn net.Conn) (*http.ClientConn, error) {
	transport := &http.Transport{Protocols: relayProtocols(), DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	relay, err := transport.NewClientConn(ctx, "http", "localhost:80")
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+relayReady, nil)
	if err != nil {
		return nil, err
	}
	response, err := relay.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	return relay, response.Body.Close()
}

// ServeRelay is the pod's side of [Client.Relay]. It returns when its input ends.
func ServeRelay(input io.Reader, output io.Writer, node *url.URL, trust *tls.Config, apiKey string) error {
	proxy := &httputil.ReverseProxy{
		Transport: &http.Transport{TLSClientConfig: trust},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(node)
			if apiKey != "" {
				r.Out.Header.Set("Authorization", "Bearer "+apiKey)
			} else {
				r.Out.Header.Del("Authorization")
			}
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	}
	server := &http.Server{Protocols: relayProtocols(), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != relayReady {
			proxy.ServeHTTP(w, r)
		}
	})}
	defer server.Close()
	ours, theirs := net.Pipe()
	listener := &oneConnection{pending: make(chan net.Conn, 1)}
	listener.pending <- theirs
	go server.Serve(listener)
	go io.Copy(output, ours)
	_, err := io.Copy(ours, input)
	return err
}

// oneConnection is a listener that yields a single in-memory connection, so no other process can reach it.
type oneConnection struct {
	pending chan net.Conn
	closing sync.Once
}

func (l *oneConnection) Accept() (net.Conn, error) {
	if conn, open := <-l.pending; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *oneConnection) Close() error {
	l.closing.Do(func() { close(l.pending) })
	return nil
}

func (*oneConnection) Addr() net.Addr { return &net.UnixAddr{} }
