//go:build slow

package scenarios

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/daemon"
)

func TestCeleryOnRabbitMQLosesNoJob(t *testing.T) {
	t.Parallel()
	broker := startRabbitMQ(t)
	judgeJobs(t, broker.celery(), anyQueue, anyCelery)
	judgeOnly(t, broker.celery("QUORUM=true"), jobScenarios{
		"a holder on a quorum queue":             func(s *site) { jobMeetsAHolder(s, "export") },
		"a job that coalesces on a quorum queue": func(s *site) { jobMeetsAHolder(s, "payload") },
		"a killed process on a quorum queue":     killedProcess,
		"a job with a queue of its own":          func(s *site) { jobMeetsAHolder(s, "routed") },
		"a chain's step with a queue of its own": func(s *site) { jobMeetsAHolder(s, "routed-step") },
		"a pickled job on a quorum queue":        pickledJob,
	})
}

func TestCeleryLosesNoJobInAnAlarmOfRabbitMQ(t *testing.T) {
	t.Parallel()
	broker := startRabbitMQ(t)
	s := newSite(t, broker.celery())
	s.cluster.take("exports/1", time.Hour)
	s.startWorker()
	job := s.trigger("export")
	s.awaitTurnedAway(job)
	broker.control("set_vm_memory_high_watermark", "0")
	testkit.Until(t, "the alarm to block a postponement", func() bool {
		return strings.Contains(broker.control("list_connections", "state"), "blocked")
	})
	broker.node.Stop()
	broker.startNode()
	s.cluster.revoke("exports/1")
	s.complete(job)
}

const rabbitMQPrograms = "/usr/lib/rabbitmq/bin/" // those on PATH control the machine's own node

// rabbitMQ is a node that listens only on loopback.
type rabbitMQ struct {
	t    *testing.T
	home daemon.Home
	env  []string
	port int
	node *daemon.Process
}

func startRabbitMQ(t *testing.T) *rabbitMQ {
	testkit.Requires(t, rabbitMQPrograms+"rabbitmq-server", "epmd")
	home, err := daemon.NewHome("rabbitmq")
	must(t, err)
	t.Cleanup(home.Remove)
	names, amqp := testkit.FreePort(t), testkit.FreePort(t)
	const loopback = "-kernel inet_dist_use_interface {127,0,0,1}"
	r := &rabbitMQ{t: t, home: home, port: amqp, env: []string{
		"env", "HOME=" + home.Dir, fmt.Sprint("ERL_EPMD_PORT=", names), "RABBITMQ_NODENAME=rabbit@localhost",
		"RABBITMQ_NODE_IP_ADDRESS=127.0.0.1", fmt.Sprint("RABBITMQ_NODE_PORT=", amqp),
		fmt.Sprint("RABBITMQ_DIST_PORT=", testkit.FreePort(t)),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + loopback, "RABBITMQ_CTL_ERL_ARGS=" + loopback,
		"RABBITMQ_MNESIA_BASE=" + home.Data(), "RABBITMQ_LOG_BASE=" + home.Dir,
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + home.Path("plugins"),
	}}
	r.start(names, "epmd", "-address", "127.0.0.1", "-port", fmt.Sprint(names)) // or the node would leave one running
	r.startNode()
	return r
}

func (r *rabbitMQ) startNode() {
	r.node = r.start(r.port, append(r.env, rabbitMQPrograms+"rabbitmq-server")...)
}

func (r *rabbitMQ) start(port int, args ...string) *daemon.Process {
	p, err := r.home.Start("TERM", func(context.Context) error {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			return err
		}
		return conn.Close()
	}, args...)
	r.t.Cleanup(p.Stop)
	must(r.t, err)
	return p
}

func (r *rabbitMQ) control(args ...string) string {
	command := slices.Concat(r.env, []string{rabbitMQPrograms + "rabbitmqctl"}, args)
	out, err := r.home.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		r.t.Fatalf("rabbitmqctl %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// celery returns a function that starts an application with a queue of its own.
func (r *rabbitMQ) celery(env ...string) func(*site) jobSystem {
	return func(s *site) jobSystem {
		q := newCelery(s, fmt.Sprint("amqp://127.0.0.1:", r.port))
		q.env = slices.Concat(q.env, env, []string{"QUEUE=" + rand.Text()})
		return q
	}
}
