package main

import (
	"context"
	"net/url"
	"strings"

	"github.com/highwater/highwater/internal/proxyuser"
	"github.com/highwater/highwater/lease"
)

// useProxy adds the fencing proxy at the URL text, from --fence-proxy, to the targets to seal. The seal bypasses any
// HTTP proxy that the environment names, as the job's own requests do.
func (l *lockJob) useProxy(ctx context.Context, text string) (err error) {
	if l.proxy, err = parseFenceProxy(text); err != nil {
		return err
	}
	var t sealTarget
	if err := t.target.UnmarshalText([]byte(l.proxy.String())); err != nil {
		return err
	}
	t.target.UseAsHTTPProxy(l.load)
	t.present, err = t.target.Sealer(ctx)
	l.targets = append(l.targets, t)
	return err
}

// parseFenceProxy validates --fence-proxy. The error does not quote the value, which may contain a password.
func parseFenceProxy(text string) (*url.URL, error) {
	defaultPorts := map[string]string{"http": ":80", "https": ":443"}
	u, err := url.Parse(text)
	if err != nil || defaultPorts[u.Scheme] == "" || u.Hostname() == "" || u.User != nil ||
		strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return nil, lease.BadRequest("--fence-proxy", "must be http://HOST:PORT or https://HOST:PORT, without a user or a path")
	}
	if u.Port() == "" { // add the scheme's default port, or curl would assume port 1080
		u.Host = strings.TrimSuffix(u.Host, ":") + defaultPorts[u.Scheme]
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host}, nil
}

// withFenceProxy replaces the HTTP proxy of an environment. It sets two variables, because curl reads only http_proxy,
// and Go prefers HTTP_PROXY.
func withFenceProxy(env []string, proxy url.URL, resource string, token lease.Token) []string {
	proxy.User = url.UserPassword(proxyuser.For(resource), token.String())
	return append(withoutVariables(env, "http_proxy", "HTTP_PROXY"), "http_proxy="+proxy.String(), "HTTP_PROXY="+proxy.String())
}
