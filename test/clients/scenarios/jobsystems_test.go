package scenarios

import (
	"fmt"
	"slices"
	"syscall"

	"github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/redistest"
)

// crontab runs lock --once. A job is a named run, and each worker is a host that tries every run once.
type crontab struct {
	site  *site
	hosts []*cronHost
	runs  []string
}

type cronHost struct {
	env   []string
	locks []func(syscall.Signal)
}

func startCrontab(s *site) jobSystem {
	testkit.Requires(s.t, "curl")
	return &crontab{site: s}
}

func (c *crontab) lock(host *cronHost, run string) {
	const job = `response=$(curl -fsS --noproxy '*' "$JUDGE/run?job=$0&resource=$FENCING_RESOURCE&token=$FENCING_TOKEN&pid=$$") &&
		{ [ "$response" = ok ] || exec sleep 1000; }`
	s := c.site
	p, signal := s.startGroup(command(s.t, slices.Concat(s.env, host.env),
		"env", "highwater", "lock", "exports/1", "--once", run, "--wait", "1h", "--", "sh", "-c", job, run))
	host.locks = append(host.locks, signal)
	go func() {
		<-p.Done
		s.note(map[bool]string{true: "succeeded", false: "postponed"}[p.Cmd.ProcessState.Success()], run)
	}()
}

func (c *crontab) startWorker(env ...string) func(syscall.Signal) {
	host := &cronHost{env: env}
	c.hosts = append(c.hosts, host)
	for _, run := range c.runs {
		c.lock(host, run)
	}
	return func(sig syscall.Signal) {
		for _, signal := range host.locks {
			signal(sig)
		}
	}
}

func (c *crontab) trigger(kind string) string {
	if kind != "again" {
		c.runs = append(c.runs, fmt.Sprint("run-", len(c.runs)))
	}
	run := c.runs[len(c.runs)-1]
	for _, host := range c.hosts {
		c.lock(host, run)
	}
	return run
}

// killTrigger kills a lock that waits. Cron then starts the run on a further host.
func (c *crontab) killTrigger() {
	c.awaitTurnedAway("")
	locks := c.hosts[0].locks
	locks[len(locks)-1](syscall.SIGKILL)
	c.startWorker()
}

func (c *crontab) awaitTurnedAway(string) { c.site.cluster.awaitWaiters("exports/1", 1) }

func (c *crontab) abandon() {}

// queue runs a program whose argument is "worker" or "trigger". A trigger reads kinds of job, and prints "sent ID":
//
//	export, again  the manual's job on exports/1
//	change         the manual's job that coalesces
//	separate       the manual's job, on a resource of its own
//	payload        a job on exports/1, which a number in its payload names
//	patient        a job that waits for exports/1 in the cluster's queue
//	limited        a job that has a max_hold of 2 s, and two tries
//	fragile        a job that has one attempt, and is given up at the second loss of its lease
//	draining       a job on exports/1 that empties its payload
//	sealed         a job on invoices/1, with a seal at POSTGRES_URL
//	missealed      a job whose seal is a BadRequest
//
// Celery's also reads begin, commit and rollback, for a transaction of Django. Each program has further kinds for the
// features of its own queue.
type queue struct {
	site    *site
	env     []string
	program []string
	sender  *worker
	broker  *redis.Client // only for Celery on Redis
}

func startBullMQ(s *site) jobSystem {
	env := []string{"BROKER=" + redistest.Start(s.t).Addr(), "RECIPES=" + testkit.Path("clients/typescript/recipes.md")}
	return &queue{site: s, env: env, program: []string{"node", nodeScript(s.t, "bullmq.js")}}
}

func newCelery(s *site, broker string) *queue {
	testkit.Requires(s.t, python)
	program := []string{"env", "-C", testkit.Path("clients/python/tests"), python, "-m", "servers.exports"}
	return &queue{site: s, env: []string{"BROKER=" + broker}, program: program}
}

func startCeleryOnRedis(s *site) jobSystem {
	server := redistest.Start(s.t)
	q := newCelery(s, "redis://"+server.Addr())
	q.broker = server.Client(s.t)
	return q
}

func (q *queue) startWorker(env ...string) func(syscall.Signal) {
	_, signal := q.site.startGroup(command(q.site.t, slices.Concat(q.site.env, q.env, env), append(q.program, "worker")...))
	return signal
}

func (q *queue) trigger(kind string) string {
	q.site.t.Helper()
	if q.sender == nil { // it must not need the cluster
		env := append(q.env, endpoints("http://"+testkit.FreeAddr(q.site.t)))
		q.sender = startWorker(q.site.t, "the trigger", env, append(q.program, "trigger")...)
	}
	fmt.Fprintln(q.sender.stdin, kind)
	return q.sender.expect("sent")
}

func (q *queue) killTrigger() {
	must(q.site.t, q.sender.Process.Kill())
	q.sender = nil
}

func (q *queue) awaitTurnedAway(job string) {
	q.site.t.Helper()
	q.site.await("postponed", job, 1)
}

// abandon backdates Celery's deliveries by its visibility timeout of an hour. A worker that starts then takes them over.
func (q *queue) abandon() {
	if q.broker == nil {
		return
	}
	t := q.site.t
	// A real timeout outlasts a stopped worker's last poll, which would take the job.
	redistest.Await(t, q.broker, "INFO clients", "blocked_clients:0")
	for _, tag := range q.broker.ZRange(t.Context(), "unacked_index", 0, -1).Val() {
		must(t, q.broker.ZAdd(t.Context(), "unacked_index", redis.Z{Member: tag, Score: 1}).Err())
	}
	must(t, q.broker.Del(t.Context(), "unacked_mutex").Err()) // it also outlasts this lock
}
