package schedule

import (
	"context"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/jonboulle/clockwork"

	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
)

func TestOneHostRunsEachPeriodWithItsToken(t *testing.T) {
	c := clienttest.New(t)
	runs, results := make(chan []fence.Token, 3), make(chan error, 3)
	report := func(ctx context.Context) error {
		runs <- fence.Tokens(ctx)
		return nil
	}
	var clocks []*clockwork.FakeClock
	for _, host := range []string{"a", "b", "late"} {
		clock := clockwork.NewFakeClockAt(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
		s, err := gocron.NewScheduler(gocron.WithClock(clock), gocron.WithLocation(time.UTC),
			gocron.WithGlobalJobOptions(gocron.WithEventListeners(
				gocron.AfterJobRuns(func(uuid.UUID, string) { results <- nil }),
				gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { results <- err }),
			)))
		testkit.Must(t, err)
		defer s.Shutdown()
		testkit.Must(t, ScheduleReport(s, c, host, report))
		s.Start()
		clocks = append(clocks, clock)
	}
	strike := func(clocks []*clockwork.FakeClock) {
		for _, clock := range clocks {
			testkit.Must(t, clock.BlockUntilContext(t.Context(), 1))
			clock.Advance(time.Hour)
		}
		for range clocks {
			testkit.Must(t, <-results)
		}
	}

	var last int64
	for period := range 3 {
		strike(clocks[:2])
		strike(clocks[2:]) // after the job has finished
		if len(runs) != 1 {
			t.Fatalf("period %d had %d runs", period, len(runs))
		}
		tokens := <-runs
		if len(tokens) != 1 || tokens[0].Resource != "cron/report" || tokens[0].Number <= last {
			t.Fatalf("the job received %v after token %d", tokens, last)
		}
		last = tokens[0].Number
		clienttest.Revoke(t, c, "cron/report") // the node's clock is real, so end the minimum hold
	}
}
