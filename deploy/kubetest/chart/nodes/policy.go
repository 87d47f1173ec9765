package nodes

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// EnforcePolicy enforces the ingress rules of a NetworkPolicy in the namespace default until t ends. It filters new
// connections on the bridge between the machines, after kube-proxy has translated their addresses, and those of the
// test's process. It supports only numbered ports and pod selectors.
func (c *Cluster) EnforcePolicy(t testing.TB, name string) {
	var policy networkingv1.NetworkPolicy
	must(t, c.Get("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies/"+name, &policy))
	const jump = " --protocol tcp --syn --jump POLICY\n"
	must(t, shell("sysctl -qw net.bridge.bridge-nf-call-iptables=1; iptables --wait --new-chain POLICY\n"+
		"iptables --wait --insert FORWARD"+jump+"iptables --wait --insert OUTPUT"+jump))
	var loaded string
	update := func() error {
		rules, err := c.policyRules(policy.Spec)
		if err != nil || rules == loaded {
			return err
		}
		loaded = rules
		return shell("iptables-restore --wait --noflush << EOF\n*filter\n:POLICY -\n" + rules + "COMMIT\nEOF")
	}
	must(t, update())
	done := make(chan error, 1)
	go func() {
		var err error
		for err == nil && t.Context().Err() == nil {
			time.Sleep(200 * time.Millisecond)
			err = update()
		}
		done <- err
	}()
	t.Cleanup(func() {
		must(t, <-done)
		must(t, shell("iptables --wait --flush POLICY"))
	})
}

// policyRules returns the rules of the chain POLICY for the current pods.
func (c *Cluster) policyRules(policy networkingv1.NetworkPolicySpec) (string, error) {
	targets, err := c.podIPs(&policy.PodSelector)
	if err != nil || targets == "" {
		return "", err
	}
	var rules strings.Builder
	for _, rule := range policy.Ingress {
		var sources []string
		if len(rule.From) == 0 {
			sources = []string{"0.0.0.0/0"}
		}
		for _, peer := range rule.From {
			ips, err := c.podIPs(peer.PodSelector)
			if err != nil {
				return "", err
			} else if ips != "" {
				sources = append(sources, ips)
			}
		}
		for _, source := range sources {
			for _, port := range rule.Ports {
				fmt.Fprintf(&rules, "-A POLICY -p tcp -s %s -d %s --dport %d -j RETURN\n", source, targets, port.Port.IntVal)
			}
		}
	}
	return rules.String() + "-A POLICY -d " + targets + " -j DROP\n", nil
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
