package kubelet

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"
)

func (k *Kubelet) serveDNS() {
	conn, err := net.ListenPacket("udp", k.network.gateway.String()+":53")
	must(k.t, err)
	context.AfterFunc(k.ctx, func() { conn.Close() })
	k.tasks.Go(func() {
		for buffer := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			var query dnsmessage.Message
			if query.Unpack(buffer[:n]) == nil && len(query.Questions) == 1 {
				response, err := k.answer(query.ID, query.Questions[0]).Pack()
				k.check(err)
				conn.WriteTo(response, from)
			}
		}
	})
}

func (k *Kubelet) answer(id uint16, question dnsmessage.Question) *dnsmessage.Message {
	response := &dnsmessage.Message{
		Header:    dnsmessage.Header{ID: id, Response: true, Authoritative: true, RecursionAvailable: true},
		Questions: []dnsmessage.Question{question},
	}
	addresses := k.resolve(question.Name.String())
	if len(addresses) == 0 {
		response.RCode = dnsmessage.RCodeNameError
	}
	if question.Type == dnsmessage.TypeA {
		for _, address := range addresses {
			response.Answers = append(response.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET},
				Body:   &dnsmessage.AResource{A: address.As4()},
			})
		}
	}
	return response
}

// resolve looks up a Service or one of its pods in the EndpointSlices. There is no kube-proxy, so the name of a Service
// with a cluster IP resolves to one of its ready pods.
func (k *Kubelet) resolve(name string) (addresses []netip.Addr) {
	if name == "kubernetes.default.svc.cluster.local." {
		return []netip.Addr{k.network.gateway}
	}
	balanced := false
	for _, object := range k.endpoints.List() {
		slice := object.(*discoveryv1.EndpointSlice)
		service := slice.Labels[discoveryv1.LabelServiceName] + "." + slice.Namespace + ".svc.cluster.local."
		for _, endpoint := range slice.Endpoints {
			named := strings.EqualFold(name, service) || strings.EqualFold(name, ptr.Deref(endpoint.Hostname, "")+"."+service)
			if named && ptr.Deref(endpoint.Conditions.Ready, true) {
				addresses = append(addresses, netip.MustParseAddr(endpoint.Addresses[0]))
				_, headless := slice.Labels[corev1.IsHeadlessService]
				balanced = !headless
			}
		}
	}
	if balanced {
		return addresses[rand.IntN(len(addresses)):][:1]
	}
	return addresses
}
