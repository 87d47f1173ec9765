package scenarios

import (
	"maps"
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
}

var anyCelery = jobScenarios{
	"a killed process":            killedProcess,
	"a job that kills its worker": jobKillsItsWorker,
	"a transaction of Django":     djangoTransaction,
}

func judgeJobs(t *testing.T, start func(*site) jobSystem, more ...jobScenarios) {
	all := maps.Clone(anySystem)
	for _, scenarios := range more {
		maps.Copy(all, scenarios)
	}
	for name, scenario := range testkit.Cases(t, all, "a second click") {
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

func TestBullMQLosesNoJob(t *testing.T) {
	t.Parallel()
	judgeJobs(t, startBullMQ, anyQueue)
}

func TestCeleryOnRedisLosesNoJob(t *testing.T) {
	t.Parallel()
	judgeJobs(t, startCeleryOnRedis, anyQueue, anyCelery, jobScenarios{"a job that outlasts its delivery": jobOutlastsItsDelivery})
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

func killedProcess(s *site) {
	s.startWorker()
	job := s.trigger("export")
	must(s.t, syscall.Kill(s.awaitRun(job).pid, syscall.SIGKILL))
	s.complete(job)
	s.ran(job, 2)
}

func jobKillsItsWorker(s *site) {
	s.startWorker()
	job := s.trigger("limited")
	for range 2 {
		must(s.t, syscall.Kill(s.awaitRun(job).pid, syscall.SIGKILL))
	}
	s.await("failed", job, 1)
	s.ran(job, 2)
}

func djangoTransaction(s *site) {
	s.startWorker()
	s.trigger("begin")
	rolledBack := s.trigger("export")
	s.trigger("rollback")
	s.trigger("begin")
	committed := s.trigger("export")
	s.complete(s.trigger("immediate")) // it would follow the others in the queue
	s.ran("", 1)
	s.trigger("commit")
	s.complete(committed)
	s.ran(rolledBack, 0)
}

func jobOutlastsItsDelivery(s *site) {
	s.startWorker()
	job := s.trigger("export")
	running := s.awaitRun(job)
	broker, ctx := s.jobSystem.(*queue).broker, s.t.Context()
	for _, tag := range broker.ZRange(ctx, "unacked_index", 0, -1).Val() {
		must(s.t, broker.ZIncrBy(ctx, "unacked_index", -3600, tag).Err())
	}
	must(s.t, broker.Del(ctx, "unacked_mutex").Err())
	s.startWorker()
	s.awaitTurnedAway(job)
	s.cluster.outlast(ttl) // so that the record, which lasts ten times as long as the job, covers the delay
	running.respond <- "ok"
	s.complete(job)
	testkit.Until(s.t, "the other delivery to end", func() bool {
		return broker.Exists(ctx, "unacked", "celery").Val() == 0 || len(s.runs) > 0
	})
	s.ran(job, 1)
}
