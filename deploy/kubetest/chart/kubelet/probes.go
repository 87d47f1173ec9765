package kubelet

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// Like the kubelet's probes, these verify no certificate and reuse no connection.
var probeClient = &http.Client{Transport: &http.Transport{
	TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true,
}}

// probe keeps a container's readiness current until ctx is cancelled. It returns true if the container must be restarted.
func (p *pod) probe(ctx context.Context, c corev1.Container, status *corev1.ContainerStatus) bool {
	if c.StartupProbe != nil {
		for err := range p.verdicts(ctx, c, c.StartupProbe) {
			if err != nil {
				return true
			}
			break
		}
	}
	p.update(func() { status.Started, status.Ready = new(true), c.ReadinessProbe == nil })

	ctx, cancel := context.WithCancel(ctx)
	var readiness sync.WaitGroup
	defer readiness.Wait()
	defer cancel()
	readiness.Go(func() {
		for err := range p.verdicts(ctx, c, c.ReadinessProbe) {
			if err != nil && status.Ready {
				p.k.t.Logf("%s: %s is no longer ready: %v", time.Now().Format(time.TimeOnly), p.Name, err)
			}
			if ready := err == nil; ready != status.Ready {
				p.update(func() { status.Ready = ready })
			}
		}
	})
	for err := range p.verdicts(ctx, c, c.LivenessProbe) {
		if err != nil {
			return true
		}
	}
	return false
}

// verdicts yields each result of a probe that has reached its threshold, until ctx is cancelled. probe can be nil.
func (p *pod) verdicts(ctx context.Context, c corev1.Container, probe *corev1.Probe) iter.Seq[error] {
	return func(yield func(error) bool) {
		if probe == nil {
			<-ctx.Done()
			return
		}
		var successes, failures int32
		for delay := seconds(probe.InitialDelaySeconds); sleep(ctx, delay); delay = seconds(probe.PeriodSeconds) {
			err := p.probeOnce(ctx, c, probe)
			if err == nil {
				successes, failures = successes+1, 0
			} else {
				successes, failures = 0, failures+1
			}
			decided := successes >= probe.SuccessThreshold || failures >= probe.FailureThreshold
			if decided && ctx.Err() == nil && !yield(err) {
				return
			}
		}
	}
}

func (p *pod) probeOnce(ctx context.Context, c corev1.Container, probe *corev1.Probe) error {
	get := probe.HTTPGet
	if get == nil {
		p.unsupported(probe)
		return errors.ErrUnsupported
	}
	ctx, cancel := context.WithTimeout(ctx, seconds(probe.TimeoutSeconds))
	defer cancel()
	url := fmt.Sprintf("%s://%s:%d%s", strings.ToLower(string(get.Scheme)), p.ip, portNumber(c, get.Port), get.Path)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := probeClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusBadRequest {
		body, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return nil
}

func portNumber(c corev1.Container, port intstr.IntOrString) int32 {
	for _, named := range c.Ports {
		if port.Type == intstr.String && named.Name == port.StrVal {
			return named.ContainerPort
		}
	}
	return port.IntVal
}
