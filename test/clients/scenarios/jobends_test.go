package scenarios

import (
	"time"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// The scenarios of lostjobs_test.go in which a queued job must end, and must not hold up the others.

func jobFailsOnce(s *site, response string, env ...string) {
	s.startWorker(env...)
	job := s.trigger("export")
	s.awaitRun(job).respond <- response
	s.await("failed", job, 1)
	s.ran(job, 1)
}

// jobMisusesATransaction has a cooperative guard, because an enforcing one makes a commit inside the block harmless.
func jobMisusesATransaction(s *site) {
	url, _ := startPostgres(s.t)
	run(s.t, nil, testbin.Current(s.t), "fence", "install", url, "--cooperative")
	jobFailsOnce(s, "misuse", "POSTGRES_URL="+url)
}

func jobLosesEveryLease(s *site, kind string) (job string) {
	s.startWorker()
	job = s.trigger(kind)
	for range 2 {
		s.revokeRun(job)
	}
	s.await("failed", job, 1)
	s.ran(job, 2)
	return job
}

// operatorRetriesATick also checks that the limit still holds after the retry.
func operatorRetriesATick(s *site) {
	tick := jobLosesEveryLease(s, "fragile-tick")
	s.trigger("retry-fragile")
	s.revokeRun(tick)
	s.await("failed", tick, 2)
	s.ran(tick, 3)
}

// jobChangesItsArguments has a job that reports each of three items as it removes the item from its payload.
func jobChangesItsArguments(s *site, kind string) {
	s.startWorker()
	job := s.trigger(kind)
	run := map[string]string{"draining": job, "draining-chunk": "item"}[kind]
	s.revokeRun(run)
	s.complete(job)
	if items := s.count("item", ""); items != 6 {
		s.t.Errorf("two runs of a job with 3 items found %d items, want 6", items)
	}
}

func jobBlocksTheEventLoop(s *site) {
	s.startWorker()
	job := s.trigger("fragile")
	for range 2 {
		s.awaitRun(job).respond <- "block"
	}
	s.await("failed", job, 1)
	s.ran(job, 2)
}

// startBacklog stops the cluster, and sends more jobs than could each spend the client's timeout within a test's patience.
func startBacklog(s *site) (jobs []string) {
	must(s.t, s.cluster.Kill(0))
	s.startWorker()
	for range 60 {
		jobs = append(jobs, s.trigger("separate"))
	}
	return jobs
}

func backlogInAnOutage(s *site) {
	jobs := startBacklog(s)
	s.await("postponed", jobs[len(jobs)-1], 1)
	must(s.t, s.cluster.Start(0))
	s.complete(jobs...)
	s.ran("", len(jobs))
}

func jobMeetsAHolder(s *site, kind string) {
	s.cluster.take("exports/1", time.Hour)
	s.startWorker()
	job := s.trigger(kind)
	s.await("postponed", job, 3)
	s.cluster.revoke("exports/1")
	s.complete(job)
	s.ran(job, 1)
}

func jobsWaitInOrder(s *site) {
	s.cluster.take("exports/1", time.Hour)
	s.startWorker()
	var jobs []string
	for i := range 2 {
		jobs = append(jobs, s.trigger("patient"))
		s.cluster.awaitWaiters("exports/1", i+1)
	}
	s.cluster.revoke("exports/1")
	for _, job := range jobs {
		s.awaitRun(job).respond <- "ok"
	}
	s.complete(jobs...)
	if postponed := s.count("postponed", ""); postponed > 0 {
		s.t.Errorf("jobs that wait were postponed %d times, want 0", postponed)
	}
}

func ticksOutpaceTheirJob(s *site) {
	s.startWorker()
	tick := s.trigger("each-second")
	running := s.awaitRun(tick)
	s.await("succeeded", tick, 5) // these were skipped
	s.ran(tick, 1)
	running.respond <- "ok"
	s.awaitRun(tick)
}
