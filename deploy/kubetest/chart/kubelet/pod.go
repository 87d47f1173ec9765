package kubelet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// pod runs one pod's containers, one after the other.
type pod struct {
	*corev1.Pod // as it was scheduled
	k           *Kubelet
	ip, dir     string

	ctx    context.Context // is cancelled when the pod is deleted
	cancel func()
	grace  atomic.Int64 // seconds from SIGTERM to SIGKILL
	broken atomic.Bool
	lost   atomic.Bool // its machine has died

	volumes volumes

	mu         sync.Mutex
	status     corev1.PodStatus
	containers []*container // oldest first
}

func newPod(k *Kubelet, spec *corev1.Pod) *pod {
	p := &pod{Pod: spec, k: k, ip: k.network.allocate(), dir: filepath.Join(k.dir, string(spec.UID))}
	p.ctx, p.cancel = context.WithCancel(k.ctx)
	p.status = initialStatus(spec)
	return p
}

func (p *pod) terminate(grace int64) {
	if p.ctx.Err() == nil {
		p.grace.Store(grace)
		p.cancel()
	}
}

func (p *pod) run() {
	defer p.saveLogs()
	isSidecar := func(c corev1.Container) bool { return c.RestartPolicy != nil }
	if len(p.Spec.Containers) != 1 || slices.ContainsFunc(p.Spec.InitContainers, isSidecar) {
		p.unsupported("containers that run concurrently")
		return
	}
	p.k.check(os.Mkdir(p.dir, 0o755))
	p.k.check(os.WriteFile(filepath.Join(p.dir, "resolv.conf"), p.k.network.resolvConf(p.Namespace), 0o644))
	p.k.check(p.k.network.connect(p.netns(), p.ip))
	phase := corev1.PodFailed
	if p.runContainers() {
		phase = corev1.PodSucceeded
	}
	p.k.check(syscall.Unmount(p.netns(), syscall.MNT_DETACH))
	p.k.detach(p)
	if p.lost.Load() {
		return
	}
	p.update(func() { p.status.Phase = phase })
	<-p.ctx.Done()
	p.k.check(ignoreGone(p.k.Client.CoreV1().Pods(p.Namespace).Delete(p.k.ctx, p.Name, metav1.DeleteOptions{
		GracePeriodSeconds: new(int64(0)), Preconditions: metav1.NewUIDPreconditions(string(p.UID)),
	})))
}

// netns returns the file of the pod's network namespace.
func (p *pod) netns() string { return filepath.Join(p.dir, ".netns") }

func (p *pod) unsupported(what any) {
	p.k.check(fmt.Errorf("pod %s uses an unsupported feature: %v", p.Name, what))
}

// runContainers reports whether all of them succeeded.
func (p *pod) runContainers() bool {
	p.update(func() {})
	policy := p.Spec.RestartPolicy
	for i, c := range p.Spec.InitContainers {
		restart := func(code int32) bool { return code != 0 && policy != corev1.RestartPolicyNever }
		if !p.supervise(c, &p.status.InitContainerStatuses[i], restart) {
			return false
		}
	}
	return p.supervise(p.Spec.Containers[0], &p.status.ContainerStatuses[0], func(code int32) bool {
		return policy == corev1.RestartPolicyAlways || policy == corev1.RestartPolicyOnFailure && code != 0
	})
}

// supervise restarts a container with the kubelet's backoff. It reports whether the container finally succeeded.
func (p *pod) supervise(c corev1.Container, status *corev1.ContainerStatus, restart func(code int32) bool) bool {
	var backoff time.Duration
	for restarts := int32(0); ; restarts++ {
		instance := p.startWhenPossible(c, status)
		if instance == nil {
			return false
		}
		running := &corev1.ContainerStateRunning{StartedAt: metav1.Now()}
		p.update(func() {
			p.containers = append(p.containers, instance)
			p.status.PodIP, p.status.PodIPs = p.ip, []corev1.PodIP{{IP: p.ip}}
			status.ContainerID, status.RestartCount = "bwrap://"+instance.id, restarts
			status.State = corev1.ContainerState{Running: running}
		})
		exit := p.awaitExit(c, instance, status)
		exit.StartedAt = running.StartedAt
		again := p.ctx.Err() == nil && restart(exit.ExitCode)
		p.update(func() {
			status.Ready, status.Started, status.State = false, new(false), corev1.ContainerState{Terminated: exit}
			if again {
				status.LastTerminationState, status.State = status.State, waiting("CrashLoopBackOff", "")
			}
		})
		if !again {
			return exit.ExitCode == 0
		}
		sleep(p.ctx, backoff)
		backoff = min(max(2*backoff, 10*time.Second), 5*time.Minute)
	}
}

// startWhenPossible returns nil if the pod is deleted first.
func (p *pod) startWhenPossible(c corev1.Container, status *corev1.ContainerStatus) *container {
	for reported := ""; p.ctx.Err() == nil; sleep(p.ctx, 500*time.Millisecond) {
		instance, reason, err := p.start(c)
		if err == nil {
			return instance
		}
		if err.Error() != reported {
			reported = err.Error()
			p.update(func() { status.State = waiting(reason, reported) })
		}
	}
	return nil
}

func (p *pod) start(c corev1.Container) (instance *container, reason string, err error) {
	if p.broken.Load() {
		return nil, "RunContainerError", errors.New("the test broke this pod")
	}
	if err := p.syncVolumes(); err != nil {
		return nil, "ContainerCreating", err
	}
	image := p.k.images[c.Image]
	if image == nil {
		return nil, "ImagePullBackOff", fmt.Errorf("image %q not found", c.Image)
	}
	env, err := p.environment(c)
	if err != nil {
		return nil, "CreateContainerConfigError", err
	}
	instance, err = p.startContainer(c, image, env)
	return instance, "RunContainerError", err
}

// awaitExit probes a container and updates its volumes until it exits. It stops the container if a probe requires
// that, or the pod is deleted.
func (p *pod) awaitExit(c corev1.Container, instance *container, status *corev1.ContainerStatus) *corev1.ContainerStateTerminated {
	ctx, exited := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer exited()
	tasks.Go(func() {
		if p.probe(ctx, c, status) {
			p.stop(c, instance, *p.Spec.TerminationGracePeriodSeconds)
		}
	})
	tasks.Go(func() {
		for sleep(ctx, time.Second) {
			p.syncVolumes() // after an error, the files keep their contents
		}
	})
	tasks.Go(func() {
		select {
		case <-ctx.Done():
		case <-p.ctx.Done():
			p.stop(c, instance, p.grace.Load())
		}
	})
	<-instance.exited
	code := instance.exitCode
	exit := &corev1.ContainerStateTerminated{ExitCode: int32(code), Reason: "Completed", FinishedAt: metav1.Now()}
	if code != 0 {
		exit.Reason = "Error"
		if c.TerminationMessagePolicy == corev1.TerminationMessageFallbackToLogsOnError {
			exit.Message = tail(instance.log.String(), 80)
		}
	}
	return exit
}

func (p *pod) stop(c corev1.Container, instance *container, grace int64) {
	if c.Lifecycle != nil {
		p.unsupported("lifecycle hooks")
	}
	instance.stop(seconds(grace))
}

// container returns the latest instance of the named container, or of any if name is empty. It can be nil.
func (p *pod) container(name string) *container {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range slices.Backward(p.containers) {
		if name == "" || name == c.name {
			return c
		}
	}
	return nil
}

// saveLogs writes the containers' logs as artifacts of the test, and prints their ends if it has failed.
func (p *pod) saveLogs() {
	for _, c := range p.containers {
		name, text := fmt.Sprintf("%s-%s-%s.log", p.CreationTimestamp.Format("150405"), p.Name, c.id), c.log.String()
		p.k.check(os.WriteFile(filepath.Join(p.k.artifacts, name), []byte(text), 0o644))
		if p.k.t.Failed() {
			p.k.t.Logf("%s:\n%s", name, tail(text, 8))
		}
	}
}

func tail(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
