package kubelet

import (
	"encoding/json"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func initialStatus(spec *corev1.Pod) corev1.PodStatus {
	statuses := func(containers []corev1.Container) (all []corev1.ContainerStatus) {
		for _, c := range containers {
			all = append(all, corev1.ContainerStatus{Name: c.Name, Image: c.Image, State: waiting("ContainerCreating", "")})
		}
		return all
	}
	return corev1.PodStatus{
		Phase: corev1.PodPending, StartTime: new(metav1.Now()),
		InitContainerStatuses: statuses(spec.Spec.InitContainers), ContainerStatuses: statuses(spec.Spec.Containers),
		Conditions: []corev1.PodCondition{
			{Type: corev1.PodInitialized}, {Type: corev1.ContainersReady}, {Type: corev1.PodReady},
		},
	}
}

func waiting(reason, message string) corev1.ContainerState {
	return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}}
}

// update changes the pod's status, derives its conditions, and reports it.
func (p *pod) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	main := p.status.ContainerStatuses[0]
	if p.status.Phase == corev1.PodPending && main.State.Running != nil {
		p.status.Phase = corev1.PodRunning
	}
	initialized := !slices.ContainsFunc(p.status.InitContainerStatuses, func(s corev1.ContainerStatus) bool {
		return s.State.Terminated == nil || s.State.Terminated.ExitCode != 0
	})
	for i, holds := range []bool{initialized, main.Ready, main.Ready} {
		value := corev1.ConditionFalse
		if holds {
			value = corev1.ConditionTrue
		}
		if condition := &p.status.Conditions[i]; condition.Status != value {
			condition.Status, condition.LastTransitionTime = value, metav1.Now()
		}
	}
	// The UID keeps the patch from applying to a successor of the same name.
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": p.UID}, "status": p.status})
	p.k.check(err)
	_, err = p.k.Client.CoreV1().Pods(p.Namespace).Patch(p.k.ctx, p.Name, types.StrategicMergePatchType, patch,
		metav1.PatchOptions{FieldManager: "kubelet"}, "status")
	p.k.check(ignoreGone(err))
}

// ignoreGone drops the errors which mean that a pod was removed or replaced.
func ignoreGone(err error) error {
	replaced := apierrors.IsConflict(err) || apierrors.IsInvalid(err) && strings.Contains(err.Error(), "metadata.uid")
	if replaced || apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
