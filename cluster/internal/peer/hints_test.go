package peer

import (
	"context"
	"net"
	"testing"

	"github.com/highwater/highwater/cluster/internal/member"
)

// The welcome of v0.14.0 differs only in that it has no last_ips.
func TestHintIsAdoptedOnlyIfTheMemberIsConfirmed(t *testing.T) {
	const addr, ip = "n2.test:8401", "10.0.1.2"
	id := member.ServerID("n2", member.NewInstance())
	for name, c := range map[string]struct {
		change func(*welcome)
		want   string
	}{
		"the member":         {func(*welcome) {}, ip},
		"an earlier release": {func(w *welcome) { w.LastIPs = nil }, ""},
		"another instance":   {func(w *welcome) { w.ServerID = member.ServerID("n2", member.NewInstance()) }, ""},
		"another cluster":    {func(w *welcome) { w.ClusterID = "other" }, ""},
		"another name":       {func(w *welcome) { w.ClusterAddr = "copy.test:8401" }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := welcome{LastIPs: map[string]string{}, Status: Status{ServerID: id, ClusterID: "c", ClusterAddr: addr}}
			c.change(&w)
			port := newPort(t, "n1", "c", func(cfg *Config) {
				cfg.LastIPs = map[string]string{addr: ""}
				cfg.Dial = func(context.Context, string) (net.Conn, error) {
					near, far := net.Pipe()
					go func() {
						defer far.Close()
						if kind, err := readHello(far, new(Hello)); err == nil {
							writeHello(far, kind, w)
						}
					}()
					return near, nil
				}
			})
			port.checkHint(t.Context(), id, addr, ip)
			if got := port.resolver.lastIPs()[addr]; got != c.want {
				t.Errorf("after checkHint, the last address is %q, want %q", got, c.want)
			}
		})
	}
}
