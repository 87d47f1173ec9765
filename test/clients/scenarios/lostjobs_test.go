package scenarios

import (
	"maps"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

type jobScenarios map[string]func(*site)

// anySystem judges every jobSystem. A job is lost if it fails, or never succeeds.
var anySystem = jobScenarios{
	"a second click":   secondClick,
	"a wrong API key":  wrongAPIKey,
	"one worker":       func(s *site) { shareJobs(s, 1) },
	"three workers":    func(s *site) { shareJobs(s, 3) },
	"a killed worker":  killedWorker,
	"a stopped worker": stoppedWorker,
	"a killed trigger": killedTrigger,
	"an outage":        outageDuringAJob,
}

// anyQueue needs a queue, which tries a job again by itself.
var anyQueue = jobScenarios{
	"a worker that stalls alone": workerStallsAlone,
	"a job that hangs":           jobHangs,
	"a burst of changes":         burstOfChanges,

	"a job's own error":                 func(s *site) { jobFailsOnce(s, "fail") },
	"a job that misuses a transaction":  jobMisusesATransaction,
	"a job that always loses its lease": func(s *site) { jobLosesEveryLease(s, "fragile") },
	"a backlog in an outage":            backlogInAnOutage,
	"a resource from a payload":         func(s *site) { jobMeetsAHolder(s, "payload") },
	"jobs that wait":                    jobsWaitInOrder,

	"a job that changes its arguments":  func(s *site) { jobChangesItsArguments(s, "draining") },
	"a seal while the database is down": sealWhileTheDatabaseIsDown,
	"a seal during the guard's alarm":   sealDuringAnAlarm,
	"an invalid seal":                   invalidSeal,
}

var anyCelery = jobScenarios{
	"a killed process":             killedProcess,
	"a job that kills its worker":  jobKillsItsWorker,
	"a transaction of Django":      func(s *site) { djangoTransaction(s, "export") },
	"a signature in a transaction": func(s *site) { djangoTransaction(s, "signature") },
	"hidden arguments":             hiddenArguments,
	"a chunk":                      chunkMeetsAHolder,

	"a job that exits":                    func(s *site) { jobCrashes(s, "limited", "exit") },
	"a job that is requeued at its limit": func(s *site) { jobCrashes(s, "timed", "hang") },
	"a pickled job":                       pickledJob,
	"an errback":                          errbackMeetsAHolder,
	"an errback at a hard time limit":     errbackAtAHardTimeLimit,
}

// celeryOnRedis needs Redis's visibility timeout, or does not depend on the broker.
var celeryOnRedis = jobScenarios{
	"a job that outlasts its delivery":    func(s *site) { jobOutlastsItsDelivery(s, "ok", "succeeded", 1) },
	"a long job that fails":               func(s *site) { jobOutlastsItsDelivery(s, "fail", "failed", 1) },
	"a long job that retries":             func(s *site) { jobOutlastsItsDelivery(s, "retry", "succeeded", 2) },
	"a hard time limit in an outage":      func(s *site) { timeLimitInAnOutage(s, "hard-limit") },
	"a soft time limit in an outage":      func(s *site) { timeLimitInAnOutage(s, "soft-limit") },
	"a worker's time limit in an outage":  func(s *site) { timeLimitInAnOutage(s, "export", "WORKER_FLAGS=--time-limit 8") },
	"a task without a lease in an outage": plainTaskInAnOutage,
	"an item that changes its arguments":  func(s *site) { jobChangesItsArguments(s, "draining-chunk") },
}

var anyBullMQ = jobScenarios{
	"a job that blocks the event loop":   jobBlocksTheEventLoop,
	"a tick that always loses its lease": operatorRetriesATick,
	"a rare tick":                        func(s *site) { jobMeetsAHolder(s, "rare-tick") },
	"ticks that outpace their job":       ticksOutpaceTheirJob,
}

func judgeJobs(t *testing.T, start func(*site) jobSystem, more ...jobScenarios) {
	all := maps.Clone(anySystem)
	for _, scenarios := range more {
		maps.Copy(all, scenarios)
	}
	judgeOnly(t, start, testkit.Cases(t, all, "a second click"))
}

func judgeOnly(t *testing.T, start func(*site) jobSystem, scenarios jobScenarios) {
	for name, scenario := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scenario(newSite(t, start))
		})
	}
}

func TestLockOnceLosesNoJob(t *testing.T) {
	t.Parallel()
	judgeJobs(t, startCrontab)
}

func TestTheManualsRunKeepsItsNameOnALateHost(t *testing.T) {
	t.Parallel()
	line := testkit.BlockWith(t, "docs/develop/cron.md", "crontab", "cron/sync")
	name := func(now string) string {
		return run(t, nil, "sh", "-c", "date() { echo "+now+"; }; echo "+strings.Split(line, `"`)[1])
	}
	if onTime, late, next := name("9000"), name("9899"), name("9900"); late != onTime || next == onTime {
		t.Errorf("a run is named %q, %q on a late host, and %q next time, want only the last to differ", onTime, late, next)
	}
}

func TestBullMQLosesNoJob(t *testing.T) {
	t.Parallel()
	judgeJobs(t, startBullMQ, anyQueue, anyBullMQ)
}

func TestCeleryOnRedisLosesNoJob(t *testing.T) {
	t.Parallel()
	judgeJobs(t, startCeleryOnRedis, anyQueue, anyCelery, celeryOnRedis)
}

func secondClick(s *site) {
	s.startWorker()
	first := s.trigger("export")
	running := s.awaitRun(first)
	second := s.trigger("again")
	s.awaitTurnedAway(second)
	s.ran("", 1)
	running.respond <- "ok"
	s.complete(first, second)
	s.await("succeeded", "", 2)
	s.ran(first, 1)
	s.ran(second, 1)
}

func wrongAPIKey(s *site) {
	signal := s.startWorker("HIGHWATER_API_KEY=wrong")
	job := s.trigger("export")
	s.await("postponed", job, 1)
	s.ran(job, 0)
	signal(syscall.SIGTERM) // as by the deployment that corrects it
	s.startWorker()
	s.complete(job)
	s.ran(job, 1)
}

func shareJobs(s *site, workers int) {
	for range workers {
		s.startWorker()
	}
	var jobs []string
	for range 6 {
		jobs = append(jobs, s.trigger("export"))
	}
	s.complete(jobs...)
	for _, job := range jobs {
		s.ran(job, 1)
	}
}

func killedWorker(s *site) {
	signal := s.startWorker()
	job := s.trigger("export")
	s.awaitRun(job)
	signal(syscall.SIGKILL)
	s.abandon()
	s.startWorker()
	s.awaitRun(job).respond <- "ok"
	s.complete(job)
}

func stoppedWorker(s *site) {
	signal := s.startWorker()
	job := s.trigger("export")
	stalled := s.awaitRun(job)
	signal(syscall.SIGSTOP)
	s.abandon()
	s.startWorker()
	s.awaitRun(job).respond <- "ok"
	s.complete(job)

	postponed := s.count("postponed", job)
	stalled.respond <- "ok"
	signal(syscall.SIGCONT)
	s.await("postponed", job, postponed+1) // a run without its lease is no success
}

func killedTrigger(s *site) {
	s.startWorker()
	first := s.trigger("export")
	running := s.awaitRun(first)
	orphan := s.trigger("export")
	s.killTrigger()
	next := s.trigger("export")
	running.respond <- "ok"
	s.complete(first, orphan, next)
	s.ran(orphan, 1)
	s.ran(next, 1)
}

// outageDuringAJob outlasts the lease of one job, and the timeout of another's request.
func outageDuringAJob(s *site) {
	s.startWorker()
	interrupted := s.trigger("export")
	running := s.awaitRun(interrupted)
	must(s.t, s.cluster.Kill(0))
	running.respond <- "hang"
	delayed := s.trigger("export")
	s.await("postponed", interrupted, 1)
	s.startWorker() // a host of lock tries only once
	must(s.t, s.cluster.Start(0))
	s.complete(interrupted, delayed)
	s.ran(interrupted, 2)
	s.ran(delayed, 1)
}

func workerStallsAlone(s *site) {
	signal := s.startWorker()
	job := s.trigger("export")
	stalled := s.awaitRun(job)
	signal(syscall.SIGSTOP)
	s.cluster.take(stalled.resource, ttl)
	stalled.respond <- "ok"
	signal(syscall.SIGCONT)
	s.complete(job)
	s.ran(job, 2)
}

func jobHangs(s *site) {
	s.startWorker()
	job := s.trigger("limited")
	for range 2 {
		s.awaitRun(job).respond <- "hang"
	}
	s.await("failed", job, 1)
	s.ran(job, 2)
}

func burstOfChanges(s *site) {
	s.startWorker()
	first := s.trigger("change")
	running := s.awaitRun(first)
	jobs := map[string]bool{}
	for range 100 {
		jobs[s.trigger("change")] = true
	}
	running.respond <- "ok"
	// Celery reports each job that it skips. On BullMQ, the changes share one ID and one job.
	testkit.Until(s.t, "a run after the changes, and the end of their jobs", func() bool {
		s.complete()
		return s.count("run", "") > 1 && s.count("succeeded", "") > len(jobs)
	})
	if runs := s.count("run", ""); runs > 10 {
		s.t.Errorf("100 changes caused %d runs, want at most 10", runs)
	}
}
