package guards

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

var defaultPorts = map[string]string{
	"postgres": "5432", "postgresql": "5432", "mysql": "3306", "mariadb": "3306", "redis": "6379", "rediss": "6379", "http": "80", "https": "443",
}

// PortForward returns the kubectl command that makes a target inside Kubernetes reachable at a port of 127.0.0.1.
// namespace applies unless the host names one. Both results are empty if the target has no server of its own.
func (t Target) PortForward(namespace string) (command, localPort string) {
	u, err := url.Parse(t.String())
	if err != nil || defaultPorts[u.Scheme] == "" {
		return "", ""
	}
	host := cmp.Or(u.Query().Get("host"), u.Hostname())
	port, err := strconv.ParseUint(cmp.Or(u.Query().Get("port"), u.Port(), defaultPorts[u.Scheme]), 10, 16)
	if err != nil {
		return "", ""
	}
	labels, object := strings.Split(strings.ToLower(host), "."), "svc/NAME"
	_, notAddress := netip.ParseAddr(host)
	switch svc := slices.Index(labels, "svc"); {
	case notAddress == nil || host == "localhost" || strings.Trim(strings.ToLower(host), "abcdefghijklmnopqrstuvwxyz0123456789.-") != "" || host == "":
	case svc == 3:
		object, namespace = "pod/"+labels[0], labels[2]
	case svc == 2 || len(labels) == 2:
		object, namespace = "svc/"+labels[0], labels[1]
	case len(labels) == 1:
		object = "svc/" + labels[0]
	}
	local := port
	if local < 1024 { // which only root may listen on
		local += 8000
	}
	return fmt.Sprintf("kubectl port-forward --namespace %s %s %d:%d", namespace, object, local, port), fmt.Sprint(local)
}
