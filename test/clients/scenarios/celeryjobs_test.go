package scenarios

import (
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// The scenarios of lostjobs_test.go that only Celery has.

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

// jobCrashes has a job with a max_crashes of 2, whose process ends with SystemExit after the response.
func jobCrashes(s *site, kind, response string) {
	s.startWorker()
	job := s.trigger(kind)
	for range 2 {
		s.awaitRun(job).respond <- response
	}
	testkit.Until(s.t, "the job to fail or to run again", func() bool { return s.count("failed", job) > 0 || len(s.runs) > 0 })
	s.ran(job, 2)
}

func pickledJob(s *site) {
	s.env = append(s.env, "PICKLE=true")
	jobMeetsAHolder(s, "pickled")
}

func errbackMeetsAHolder(s *site) {
	s.cluster.take("exports/1", time.Hour)
	s.startWorker()
	job := s.trigger("errback")
	s.awaitRun(job).respond <- "fail"
	s.await("postponed", "", 2)
	s.cluster.revoke("exports/1")
	s.awaitRun(job + " [2] LeaseHeld note").respond <- "ok"
	s.await("succeeded", "", 1)
}

// errbackAtAHardTimeLimit has Celery call the errback in the worker's main process, while the job holds their resource.
func errbackAtAHardTimeLimit(s *site) {
	s.startWorker()
	job := s.trigger("errback-at-a-limit")
	s.awaitRun(job)
	s.awaitRun(job + " [1] TimeLimitExceeded note").respond <- "ok"
	s.await("succeeded", "", 1)
}

func djangoTransaction(s *site, kind string) {
	s.startWorker()
	s.trigger("begin")
	rolledBack := s.trigger(kind)
	s.trigger("rollback")
	s.trigger("begin")
	committed := s.trigger(kind)
	s.complete(s.trigger("immediate")) // it would follow the others in the queue
	s.ran("", 1)
	s.trigger("commit")
	s.complete(committed)
	s.ran(rolledBack, 0)
}

// jobOutlastsItsDelivery ends the first run with the response. The copy that Redis has made meanwhile must add no run.
func jobOutlastsItsDelivery(s *site, response, outcome string, runs int) {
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
	running.respond <- response
	for range runs - 1 {
		s.awaitRun(job).respond <- "ok"
	}
	s.await(outcome, job, 1)
	testkit.Until(s.t, "the other delivery to end", func() bool {
		return broker.Exists(ctx, "unacked", "celery").Val() == 0 || len(s.runs) > 0
	})
	s.ran(job, runs)
}

func hiddenArguments(s *site) {
	jobMeetsAHolder(s, "secret")
	if s.count("shown", "") > 0 {
		s.t.Error("a postponed job shows the arguments that its kwargsrepr hides")
	}
}

// chunkMeetsAHolder has four items, of which the second finds its resource held, and the third loses its lease.
func chunkMeetsAHolder(s *site) {
	s.cluster.take("exports/1", time.Hour)
	s.startWorker()
	chunk := s.trigger("chunk")
	s.awaitRun("item").respond <- "ok"
	s.cluster.awaitWaiters("exports/1", 1)
	s.cluster.revoke("exports/1")
	s.awaitRun("item").respond <- "ok"
	third := s.awaitRun("item")
	s.cluster.revoke(third.resource)
	third.respond <- "hang"
	s.complete(chunk)
	s.ran("item", 5)
}

func timeLimitInAnOutage(s *site, kind string, env ...string) {
	must(s.t, s.cluster.Kill(0))
	s.startWorker(env...)
	job := s.trigger(kind)
	s.await("postponed", job, 2)
	must(s.t, s.cluster.Start(0))
	s.complete(job)
	s.ran(job, 1)
}

func plainTaskInAnOutage(s *site) {
	startBacklog(s)
	s.complete(s.trigger("plain"))
}
