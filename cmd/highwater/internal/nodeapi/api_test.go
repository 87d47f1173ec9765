package nodeapi

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/testkit"
)

func TestMachineRespondsIfAnyPortAcceptsAConnection(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer listener.Close()
	dir := filepath.Join(t.TempDir(), "cluster")
	_, err = setup.Write(dir, []setup.Node{{ID: "n1", Host: "127.0.0.1", Port: 8400}}, nil)
	testkit.Must(t, err)
	u, err := setup.Plan(dir, setup.Request{})
	testkit.Must(t, err)
	closed, open := testkit.FreeAddr(t), listener.Addr().String()
	for want, addresses := range map[string][]string{"": {closed, closed}, open: {closed, closed, open}} {
		if got, isNode := (HTTP{}).Responding(t.Context(), u.Access, addresses); strings.Join(got, " ") != want || isNode {
			t.Errorf("responding(%v) = %q, want %q", addresses, got, want)
		}
	}
}
