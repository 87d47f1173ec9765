package setup

import (
	"fmt"
	"path"
	"strings"

	"github.com/highwater/highwater/internal/shell"
	"github.com/highwater/highwater/internal/textfile"
)

// nodeSettings returns a highwater.env that both systemd and a shell can read.
func (c *configuration) nodeSettings(n Written) string {
	var text strings.Builder
	set := func(name, value string) { fmt.Fprintf(&text, "HIGHWATER_%s=%s\n", name, shell.Quote(value)) }
	home := InstallDir
	set("NODE_ID", n.ID)
	if n.InPlace {
		home = path.Join(c.absoluteDir, n.ID)
		set("DATA_DIR", path.Join(home, "data"))
	}
	set("HTTP_ADDR", n.listener().apiAddr())
	set("HTTP_ADVERTISE", n.apiAddr())
	set("CLUSTER_ADDR", n.listener().clusterAddr())
	set("CLUSTER_ADVERTISE", n.clusterAddr())
	set("INITIAL_CLUSTER", c.initialCluster)
	set("JOIN", strings.Join(c.urls, ","))
	set("API_KEY", c.joinKey)
	for _, port := range []string{"", "CLUSTER_"} {
		set(port+"TLS_CERT", path.Join(home, n.ID+".crt"))
		set(port+"TLS_KEY", path.Join(home, n.ID+".key"))
	}
	set("CLUSTER_TLS_CA", path.Join(home, caFile))
	set("AUTH_FILE", path.Join(home, authFile))
	return text.String()
}

func (c *configuration) operatorSettings(key string) string {
	return fmt.Sprintf("export HIGHWATER_ENDPOINTS=%s\nexport HIGHWATER_TLS_CA=%s\nexport HIGHWATER_API_KEY=%s\n",
		shell.Quote(strings.Join(c.urls, ",")), shell.Quote(path.Join(c.absoluteDir, certsDir, caFile)), key)
}

// parseSettings returns the variables of a highwater.env, by their names without the prefix. As in systemd, the last
// assignment counts.
func parseSettings(text string) map[string]string {
	settings := map[string]string{}
	for line := range strings.Lines(text) {
		name, value, assigns := strings.Cut(line, "=")
		if name, ours := strings.CutPrefix(textfile.CleanSetting(name), "HIGHWATER_"); assigns && ours {
			settings[name] = textfile.CleanSetting(value)
		}
	}
	return settings
}
