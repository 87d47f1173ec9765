package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
)

var errPodDoesNotRun = errors.New("its pod does not run")

// podAPI is a [nodeapi.API] that takes the names of pods in place of URLs. It tunnels the requests to each pod through
// kubectl exec. Only Ask opens these tunnels, called relays, so call Ask before the other methods.
type podAPI struct {
	nodeapi.HTTP
	kubectl kubectl.Client
	relays  sync.Map // a *http.ClientConn for each pod's name
}

func newPodAPI(c kubectl.Client) *podAPI {
	a := &podAPI{kubectl: c}
	a.Config = func(pods []string) client.Config {
		config := client.Config{APIKey: "relayed", HTTP: &http.Client{Transport: a}} // a dummy key, so that no local API key is read
		for _, pod := range pods {
			config.Endpoints = append(config.Endpoints, "http://localhost/"+pod) // RoundTrip routes by the path and never dials this host
		}
		return config
	}
	return a
}

func (a *podAPI) relay(pod string) *http.ClientConn {
	if c, found := a.relays.Load(pod); found && c.(*http.ClientConn).Err() == nil {
		return c.(*http.ClientConn)
	}
	return nil
}

// RoundTrip takes the pod's name from the beginning of the path.
func (a *podAPI) RoundTrip(request *http.Request) (*http.Response, error) {
	pod, rest, _ := strings.Cut(request.URL.EscapedPath()[1:], "/")
	relay := a.relay(pod)
	if relay == nil {
		return nil, &net.OpError{Op: "dial", Net: "kubectl", Err: errPodDoesNotRun}
	}
	request = request.Clone(request.Context())
	request.URL.Path, request.URL.RawPath = strings.TrimPrefix(request.URL.Path, "/"+pod), "/"+rest
	return relay.RoundTrip(request)
}

// Ask returns what the node in each pod reports about the cluster. It first opens any missing kubectl exec tunnels to
// the pods, because opening a tunnel takes longer than the requests' timeout.
func (a *podAPI) Ask(ctx context.Context, access setup.Access, pods []string) ([]survey.View, error) {
	list := sync.OnceValues(func() (kubectl.Objects, error) { return a.kubectl.List(ctx) })
	failures := make([]error, len(pods))
	var opening sync.WaitGroup
	for i, pod := range pods {
		if a.relay(pod) == nil {
			opening.Go(func() {
				if failures[i] = a.open(ctx, pod, list); failures[i] != nil {
					// Pause after a failure, so that a caller that polls does not start kubectl in a tight loop.
					_ = nodeapi.Sleep(ctx, time.Second)
				}
			})
		}
	}
	opening.Wait()
	c, nodes, err := a.NewClient(access, pods)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	views := nodes.AskAll(ctx)
	for i := range views {
		// Close a relay that has failed, because it may lead to a dead machine while the pod has been replaced.
		if relay := a.relay(pods[i]); relay != nil && views[i].Err != nil {
			relay.Close()
			a.relays.Delete(pods[i])
		}
		views[i].Err = cmp.Or(failures[i], views[i].Err)
	}
	return views, ctx.Err()
}

func (a *podAPI) open(ctx context.Context, pod string, list func() (kubectl.Objects, error)) error {
	if found, err := list(); err != nil || !found.Pods[pod].Runs {
		return cmp.Or(err, errPodDoesNotRun)
	}
	ctx, cancel := context.WithTimeout(ctx, execTimeout)
	defer cancel()
	relay, err := a.kubectl.Relay(ctx, pod)
	if err == nil {
		a.relays.Store(pod, relay)
	}
	return err
}

func (a *podAPI) close() {
	for _, relay := range a.relays.Range {
		relay.(*http.ClientConn).Close()
	}
}
