package nodes

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

// EnforcePolicy enforces a NetworkPolicy of one type in the namespace default until t ends. It filters new TCP
// connections on the bridge between the machines, after kube-proxy has translated their addresses, and those of the
// test's process. It supports only numbered ports and pod selectors.
func (c *Cluster) EnforcePolicy(t testing.TB, name string) {
	var policy networkingv1.NetworkPolicy
	must(t, c.Get("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies/"+name, &policy))
	must(t, shell(fmt.Sprintf(`sysctl -qw net.bridge.bridge-nf-call-iptables=1; iptables --wait --new-chain %[1]s
		for chain in INPUT FORWARD OUTPUT; do iptables --wait --insert $chain --protocol tcp --syn --jump %[1]s; done`, name)))
	var loaded string
	update := func() error {
		rules, err := c.policyRules(name, policy.Spec)
		if err != nil || rules == loaded {
			return err
		}
		loaded = rules
		return shell("iptables-restore --wait --noflush << EOF\n*filter\n:" + name + " -\n" + rules + "COMMIT\nEOF")
	}
	must(t, update())
	t.Cleanup(func() { must(t, shell("iptables --wait --flush "+name)) })
	controlplane.Watch(t, c.Plane, "/api/v1/namespaces/default/pods", func(*corev1.Pod) { c.check(update()) })
}

// policyRules returns the rules of a chain for the current pods.
func (c *Cluster) policyRules(chain string, policy networkingv1.NetworkPolicySpec) (string, error) {
	targets, err := c.podIPs(&policy.PodSelector)
	if err != nil || targets == "" {
		return "", err
	}
	own, other, allowed := "-d", "-s", policy.Ingress
	for _, rule := range policy.Egress {
		own, other = "-s", "-d"
		allowed = append(allowed, networkingv1.NetworkPolicyIngressRule{Ports: rule.Ports, From: rule.To})
	}
	var rules strings.Builder
	for _, rule := range allowed {
		var peers []string
		if len(rule.From) == 0 {
			peers = []string{"0.0.0.0/0"}
		}
		for _, peer := range rule.From {
			ips, err := c.podIPs(peer.PodSelector)
			if err != nil {
				return "", err
			} else if ips != "" {
				peers = append(peers, ips)
			}
		}
		for _, peer := range peers {
			for _, port := range rule.Ports {
				fmt.Fprintf(&rules, "-A %s -p tcp %s %s %s %s --dport %d -j RETURN\n", chain, other, peer, own, targets, port.Port.IntVal)
			}
		}
	}
	return rules.String() + fmt.Sprintf("-A %s %s %s -j DROP\n", chain, own, targets), nil
}

// podIPs returns the addresses of the selected pods, separated by commas.
func (c *Cluster) podIPs(selector *metav1.LabelSelector) (string, error) {
	var list corev1.PodList
	err := c.Get("/api/v1/namespaces/default/pods?labelSelector="+url.QueryEscape(metav1.FormatLabelSelector(selector)), &list)
	var ips []string
	for _, pod := range list.Items {
		if pod.Status.PodIP != "" {
			ips = append(ips, pod.Status.PodIP)
		}
	}
	return strings.Join(ips, ","), err
}
