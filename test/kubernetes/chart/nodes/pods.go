package nodes

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Break halts the machine of the pod with this name. It boots again at Repair, or when the pod is deleted, which no
// other machine could confirm.
func (c *Cluster) Break(pod string) {
	node := c.LoseMachine(pod)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken[pod] = node
}

// Repair undoes Break.
func (c *Cluster) Repair(pod string) {
	c.mu.Lock()
	node, broken := c.broken[pod]
	delete(c.broken, pod)
	c.mu.Unlock()
	if broken {
		c.Boot(node)
	}
}

// LoseMachine permanently halts the machine of the pod with this name, and returns the name of its Node.
func (c *Cluster) LoseMachine(pod string) (node string) {
	for _, p := range c.Scheduled() {
		if p.Name == pod {
			node = p.Spec.NodeName
		}
	}
	if node == "" {
		c.t.Errorf("no pod named %s was scheduled", pod)
	}
	c.Halt(node)
	return node
}

// Scheduled returns every pod that was ever scheduled, as it was at that time, oldest first.
func (c *Cluster) Scheduled() []*corev1.Pod {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.scheduled)
}

func (c *Cluster) podChanged(pod *corev1.Pod) {
	if pod.DeletionTimestamp != nil {
		c.Repair(pod.Name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if pod.Spec.NodeName != "" && !slices.ContainsFunc(c.scheduled, func(p *corev1.Pod) bool { return p.UID == pod.UID }) {
		c.scheduled = append(c.scheduled, pod)
	}
}
