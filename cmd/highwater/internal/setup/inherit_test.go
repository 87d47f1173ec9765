package setup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestNewNodeListensOnAllInterfacesOnlyIfEveryOtherWasMadeTo(t *testing.T) {
	for _, c := range []struct{ first, second, want string }{
		{"0.0.0.0:8401", "0.0.0.0:8401", "0.0.0.0:9001"},
		{":8401", ":8401", ":9001"},
		{"0.0.0.0:8401", "10.0.0.2:8401", "10.0.0.3:9001"},
		{"10.1.0.1:8401", "10.1.0.2:8401", "10.0.0.3:9001"},
	} {
		dir := t.TempDir()
		_, err := Write(dir, []Node{{"n1", "10.0.0.1", 8400}, {"n2", "10.0.0.2", 8400}}, nil)
		testkit.Must(t, err)
		for id, address := range map[string]string{"n1": c.first, "n2": c.second} {
			f, err := readEnvFile(filepath.Join(dir, id, SettingsFile))
			testkit.Must(t, err)
			f.set("CLUSTER_ADDR", address)
			testkit.Must(t, os.WriteFile(f.path, []byte(f.text), 0o600))
		}
		u, err := Plan(dir, Request{Nodes: []Node{{"n3", "10.0.0.3", 9000}}, Inherit: true})
		testkit.Must(t, err)
		got := Variables(u.NodeFiles("n3", nil)[SettingsFile])
		if got["HIGHWATER_CLUSTER_ADDR"] != c.want || got["HIGHWATER_HTTP_ADDR"] != "10.0.0.3:9000" {
			t.Errorf("beside %s and %s, the new node has %v, want the cluster port on %s, and the API on its own address", c.first, c.second, got, c.want)
		}
	}
}
