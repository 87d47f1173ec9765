package scenarios

import (
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// jobSystem is a way to run jobs that must not be lost. It has the default settings of its queue and of the client.
type jobSystem interface {
	// startWorker starts a worker that can run two jobs at a time, and returns a function that signals all of it.
	startWorker(env ...string) func(syscall.Signal)
	// trigger asks for a job of some kind, and returns its ID. All systems have "export", and "again", which repeats the
	// last request.
	trigger(kind string) string
	// killTrigger kills the process that has asked for the last job.
	killTrigger()
	// awaitTurnedAway waits until the job has found its resource taken.
	awaitTurnedAway(job string)
	// abandon skips the time after which a queue takes jobs from a silent worker, if a test cannot wait that long.
	abandon()
}

// site is a cluster and a jobSystem, whose jobs report to the test and do as it says. They send
//
//	GET $JUDGE/EVENT?job=ID&resource=NAME&token=N&pid=N
//
// The event "run" is the job's work, and blocks until the test responds. After "ok", the job returns. After "hang", it
// waits for the loss of its lease, and then fails with an error of its own. A queue's job also knows "fail", which raises
// LeaseHeld, and "misuse", which ends or aborts a fenced transaction from inside. Celery's knows "retry" and "exit", and
// BullMQ's "block", which blocks the event loop for 16 s. The other events are the outcomes of a delivery: "succeeded",
// "failed", and "postponed", which leaves the job to a later delivery or to another host.
type site struct {
	jobSystem
	t       *testing.T
	cluster *cluster
	env     []string
	runs    chan jobRun

	mu     sync.Mutex
	events map[[2]string]int // by event and job, or "" for all jobs
}

type jobRun struct {
	job, resource string
	token         lease.Token
	pid           int
	respond       chan<- string
}

func newSite(t *testing.T, start func(*site) jobSystem) *site {
	c, issuer := startWithIssuer(t)
	s := &site{t: t, cluster: c, runs: make(chan jobRun, 1000), events: map[[2]string]int{}}
	s.env = []string{c.via(0), "HIGHWATER_API_KEY=" + issuer.Token("worker", nil), "JUDGE=" + serve(t, s)}
	s.jobSystem = start(s)
	return s
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	event, job := r.URL.Path[1:], r.FormValue("job")
	s.note(event, job)
	if event != "run" {
		return
	}
	token, _ := strconv.ParseInt(r.FormValue("token"), 10, 64) // awaitRun checks it
	pid, _ := strconv.Atoi(r.FormValue("pid"))
	response := make(chan string, 1)
	s.runs <- jobRun{job, r.FormValue("resource"), lease.Token(token), pid, response}
	select {
	case text := <-response:
		fmt.Fprint(w, text)
	case <-s.t.Context().Done():
	}
}

func (s *site) note(event, job string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events[[2]string{event, job}]++
	s.events[[2]string{event, ""}]++
}

func (s *site) count(event, job string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.events[[2]string{event, job}]
}

func (s *site) await(event, job string, count int) {
	s.t.Helper()
	testkit.Until(s.t, fmt.Sprintf("job %s to have %s %d times", job, event, count), func() bool { return s.count(event, job) >= count })
}

// awaitRun returns the next run, which must be of the given job.
func (s *site) awaitRun(job string) jobRun {
	s.t.Helper()
	select {
	case r := <-s.runs:
		if r.job != job {
			s.t.Fatalf("job %s runs, want %s", r.job, job)
		}
		s.checkLease(r)
		return r
	case <-time.After(2 * patience): // RabbitMQ takes three minutes to notice a stopped worker
		s.t.Fatalf("job %s is lost: it has not run", job)
		return jobRun{}
	}
}

// revokeRun makes the job's next run lose its lease.
func (s *site) revokeRun(job string) {
	s.t.Helper()
	running := s.awaitRun(job)
	s.cluster.revoke(running.resource)
	running.respond <- "hang"
}

// checkLease fails unless the run has the resource's lease, and so has the resource to itself.
func (s *site) checkLease(r jobRun) {
	s.t.Helper()
	if current, err := s.cluster.admin.Get(s.t.Context(), r.resource); err != nil || current.Token != r.token {
		s.t.Errorf("job %s runs with token %d, but %s has %d (%v)", r.job, r.token, r.resource, current.Token, err)
	}
}

// complete lets every run succeed until all of the jobs have. None may fail.
func (s *site) complete(jobs ...string) {
	s.t.Helper()
	testkit.Eventually(s.t, "the jobs to succeed", func() error {
		for len(s.runs) > 0 {
			r := <-s.runs
			s.checkLease(r)
			r.respond <- "ok"
		}
		for _, job := range jobs {
			if s.count("failed", job) > 0 {
				s.t.Fatalf("job %s is lost: it has failed", job)
			}
			if s.count("succeeded", job) == 0 {
				return fmt.Errorf("job %s has not", job)
			}
		}
		return nil
	})
}

func (s *site) ran(job string, want int) {
	s.t.Helper()
	if got := s.count("run", job); got != want {
		s.t.Errorf("job %s ran %d times, want %d", job, got, want)
	}
}

// startGroup starts a command in a process group of its own, none of which outlives the test.
func (s *site) startGroup(cmd *exec.Cmd) (*testkit.Process, func(syscall.Signal)) {
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	p := testkit.Start(s.t, testkit.Pausable(cmd))
	signal := func(sig syscall.Signal) {
		select {
		case <-p.Done:
		default:
			_ = syscall.Kill(-cmd.Process.Pid, sig) // it may be exiting
		}
	}
	s.t.Cleanup(func() { signal(syscall.SIGKILL) })
	return p, signal
}
