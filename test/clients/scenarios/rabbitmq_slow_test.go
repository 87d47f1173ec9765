//go:build slow

package scenarios

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/daemon"
)

func TestCeleryOnRabbitMQLosesNoJob(t *testing.T) {
	t.Parallel()
	broker := startRabbitMQ(t)
	judgeJobs(t, func(s *site) jobSystem {
		q := newCelery(s, broker)
		q.env = append(q.env, "QUEUE="+rand.Text())
		return q
	}, anyQueue, anyCelery)
}

// startRabbitMQ starts a node that listens only on loopback, and returns its URL.
func startRabbitMQ(t *testing.T) string {
	const server = "/usr/lib/rabbitmq/bin/rabbitmq-server" // the one on PATH controls the machine's own node
	testkit.Requires(t, server, "epmd")
	home, err := daemon.NewHome("rabbitmq")
	must(t, err)
	t.Cleanup(home.Remove)
	start := func(port int, args ...string) {
		p, err := home.Start("TERM", func(context.Context) error {
			conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
			if err != nil {
				return err
			}
			return conn.Close()
		}, args...)
		t.Cleanup(p.Stop)
		must(t, err)
	}
	names, amqp := testkit.FreePort(t), testkit.FreePort(t)
	start(names, "epmd", "-address", "127.0.0.1", "-port", fmt.Sprint(names)) // or the node would leave one running
	start(amqp, "env", "HOME="+home.Dir, fmt.Sprint("ERL_EPMD_PORT=", names), "RABBITMQ_NODENAME=rabbit@localhost",
		"RABBITMQ_NODE_IP_ADDRESS=127.0.0.1", fmt.Sprint("RABBITMQ_NODE_PORT=", amqp),
		fmt.Sprint("RABBITMQ_DIST_PORT=", testkit.FreePort(t)),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
		"RABBITMQ_MNESIA_BASE="+home.Data(), "RABBITMQ_LOG_BASE="+home.Dir,
		"RABBITMQ_ENABLED_PLUGINS_FILE="+home.Path("plugins"), server)
	return fmt.Sprint("amqp://127.0.0.1:", amqp)
}
