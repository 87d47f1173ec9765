//go:build slow && !java

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestBullMQLosesNoJob(t *testing.T) {
	testkit.Requires(t, "redis-server")
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "redis")
	redis := testkit.Start(t, exec.Command("redis-server", "--port", "0", "--unixsocket", socket, "--save", ""))
	redis.Await(t, "Redis to listen", func() bool {
		_, err := os.Stat(socket)
		return err == nil
	})
	unused := fmt.Sprint("UNUSED_ENDPOINT=http://127.0.0.1:", testkit.FreePort(t))
	run(t, []string{"REDIS_SOCKET=" + socket, unused, startCluster(t, 1).via(0)}, "node", nodeScript(t, "bullmq.test.js"))
}
