package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

const (
	// surveyTimeout is how long each --join URL has to describe its cluster.
	surveyTimeout = 3 * time.Second
	// surveyDialTimeout bounds connecting to a --join URL. It is shorter than surveyTimeout, so that an unreachable
	// host can be told from a server that is frozen.
	surveyDialTimeout = 2 * time.Second
)

// joinTarget is the cluster at --join. Some URLs may lead to empty nodes, including this one.
type joinTarget struct {
	urls []string
	// tls reads the files for each attempt, because a CA can be rotated while the node waits.
	tls func() (*tls.Config, error)
}

func (s *Config) joinTarget() (joinTarget, error) {
	t := joinTarget{urls: s.Join, tls: s.joinTLS}
	if _, err := t.tls(); err != nil {
		return t, err
	}
	c, err := client.New(client.Config{Endpoints: s.Join, APIKey: setting.APIKey()})
	if err == nil {
		c.Close()
	}
	if e, ok := errors.AsType[*lease.Error](err); ok && e.Field == "endpoints" {
		return t, lease.BadRequest("--join", "must be URLs like http://10.0.0.1:8400, not %q",
			strings.Join(s.Join, ","))
	}
	if err != nil { // ignore an unusable join key if the node has data, because a member does not join
		if member, _ := cluster.HasData(s.DataDir); member {
			return t, nil
		}
	}
	return t, err
}

// clientFor returns a client that makes one attempt at one URL.
func (t joinTarget) clientFor(url string, config *tls.Config) (*client.Client, error) {
	return client.New(client.Config{
		Endpoints: []string{url}, APIKey: setting.APIKey(), TLS: config, HTTP: newSurveyClient(config), OneAttempt: true,
	})
}

// joinTLS returns the TLS configuration for requests to --join. It offers the certificates of both of the node's ports,
// because the API may accept clients of either CA.
func (s *Config) joinTLS() (*tls.Config, error) {
	config, err := s.clusterTLS().Load()
	if err != nil {
		return nil, err
	}
	api, err := s.tls().Load()
	if err != nil {
		return nil, err
	}
	config.Certificates = append(config.Certificates, api.Certificates...)
	if s.JoinTLSCA != "" {
		if config.RootCAs, err = textfile.CertPool(s.JoinTLSCA); err != nil {
			return nil, lease.BadRequest("--join-tls-ca", "must be a file of certificates: %v", err)
		}
	} else if roots, err := x509.SystemCertPool(); err == nil && s.ClusterTLSCA != "" {
		if ca, err := textfile.ReadPEM(s.ClusterTLSCA); err == nil && roots.AppendCertsFromPEM(ca) {
			config.RootCAs = roots
		}
	}
	return config, nil
}

// survey asks each --join URL for its view of the cluster. A view is zero if its request failed. A URL with no server
// behind it causes no error. Of all other failures, survey returns the first.
func (t joinTarget) survey(ctx context.Context, config *tls.Config) ([]wire.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	views, errs := make([]wire.Cluster, len(t.urls)), make([]error, len(t.urls))
	var wg sync.WaitGroup
	for i, url := range t.urls {
		wg.Go(func() {
			c, err := t.clientFor(url, config)
			if err != nil {
				errs[i] = err
				return
			}
			defer c.Close()
			ctx, vacant := watchVacancy(ctx)
			view, err := c.Cluster(ctx)
			if err == nil && view.Node == "" {
				err = errors.New("the response is not from a Highwater node")
			}
			if err == nil {
				views[i] = view
			} else if !vacant.Load() {
				errs[i] = fmt.Errorf("%s: %w", url, err)
			}
		})
	}
	wg.Wait()
	return views, cmp.Or(errs...)
}

// clusters groups the URLs by the cluster that they report. ids begins with the cluster that has the most URLs.
func (t joinTarget) clusters(views []wire.Cluster) (ids []string, urls map[string][]string) {
	urls = map[string][]string{}
	for i, v := range views {
		if v.ClusterID == "" {
			continue
		}
		if urls[v.ClusterID] == nil {
			ids = append(ids, v.ClusterID)
		}
		urls[v.ClusterID] = append(urls[v.ClusterID], t.urls[i])
	}
	slices.SortStableFunc(ids, func(a, b string) int { return len(urls[b]) - len(urls[a]) })
	return ids, urls
}

// clusterID returns the cluster ID that most URLs report. It returns "" without an error only if every URL leads
// to an empty node or to no server.
func (t joinTarget) clusterID(ctx context.Context) (string, error) {
	config, err := t.tls()
	if err != nil {
		return "", err
	}
	views, err := t.survey(ctx, config)
	if ids, _ := t.clusters(views); len(ids) > 0 {
		return ids[0], nil
	}
	return "", cmp.Or(ctx.Err(), err)
}

// join asks the cluster to add this node, unless the --join URLs lead to different clusters. It first tries a URL whose
// node knows a leader, because any other node would hold the request until its --leader-wait has passed.
func (t joinTarget) join(ctx context.Context, j cluster.Joiner) (string, error) {
	config, err := t.tls()
	if err != nil {
		// Return only the error's text, because a code such as bad-request would stop the caller's retries. The TLS
		// files may be in the middle of being replaced, so a retry can succeed.
		return "", errors.New(err.Error())
	}
	views, _ := t.survey(ctx, config) // ignore the error, which the request to join reports too
	if ids, urls := t.clusters(views); len(ids) > 1 {
		for i, id := range ids {
			ids[i] = fmt.Sprintf("cluster %s at %s", id, strings.Join(urls[id], ", "))
		}
		return "", fmt.Errorf("the --join URLs disagree: %s; stop the stray node or remove its URL",
			strings.Join(ids, "; "))
	}
	add := func(c *client.Client, err error) (string, error) {
		if err != nil {
			// The client could not be created. Return only the error's text, because a code such as bad-request would
			// stop the caller's retries. The API key may be in the middle of being replaced, so a retry can succeed.
			return "", errors.New(err.Error())
		}
		defer c.Close()
		return c.AddNode(ctx, wire.AddNode{
			ID: j.ID, Instance: j.Instance, ClusterAddr: j.ClusterAddr, HTTPAddr: j.HTTPAddr,
		})
	}
	if i := slices.IndexFunc(views, func(v wire.Cluster) bool { return v.Leader != "" }); i >= 0 {
		id, err := add(t.clientFor(t.urls[i], config))
		if e, ok := errors.AsType[*lease.Error](err); err == nil || ok && e.Code == lease.CodeRefused {
			return id, err
		}
	}
	return add(client.New(client.Config{Endpoints: t.urls, APIKey: setting.APIKey(), TLS: config}))
}
