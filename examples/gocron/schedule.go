// Package schedule is the gocron recipe of docs/develop/scheduling.md. It is a module of its own, so that Highwater does not
// depend on gocron.
package schedule

import (
	"context"
	"errors"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// ScheduleReport runs report every hour, on one of the hosts that call it.
func ScheduleReport(s gocron.Scheduler, c *client.Client, host string, report func(context.Context) error) error {
	_, err := s.NewJob(gocron.CronJob("0 * * * *", false), gocron.NewTask(func(ctx context.Context) error {
		held, err := c.Hold(ctx, lease.AcquireRequest{Resource: "cron/report", Holder: host, MinHold: 30 * time.Minute})
		if errors.Is(err, lease.ErrLeaseHeld) {
			return nil // another host has this period
		} else if err != nil {
			return err
		}
		defer held.Close()
		return report(held.Context()) // the context carries the token
	}))
	return err
}
