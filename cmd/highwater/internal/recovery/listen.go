package recovery

import (
	"context"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/lease"
)

// Listen waits long enough for applications to retry their requests, so that the paused nodes see any attempt to start
// a sequence. Such a start could repeat values. Listen fails if the nodes would refuse to resume because of one. It
// ignores a node's other errors, which the request that resumes the node will report.
func (r Cluster) Listen(ctx context.Context, views []survey.View) error {
	_, err := r.listen(ctx, views)
	return err
}

// listen is Listen, and also returns the members that could not be asked.
func (r Cluster) listen(ctx context.Context, views []survey.View) (unasked []string, _ error) {
	pause := r.pauseOf(ctx, views)
	if pause.Listening > 0 && len(pause.RefusedStarts) == 0 {
		r.Note("listening for %v, in case an application starts a sequence", (pause.Listening + time.Second - 1).Truncate(time.Second))
		select {
		case <-time.After(pause.Listening):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		pause = r.pauseOf(ctx, views)
	}
	if len(pause.UnknownSequences) > 0 {
		r.Note("warning: applications have asked for these unknown sequences, which will start above the floor: %s",
			strings.Join(pause.UnknownSequences, ", "))
	}
	if len(pause.Unasked) > 0 {
		r.Note("warning: could not ask %s which sequences applications have tried to start there", strings.Join(pause.Unasked, ", "))
	}
	if r.AcceptOverflow {
		return pause.Unasked, pause.CheckStarts()
	}
	return pause.Unasked, pause.Check()
}

// pauseOf returns the sequences that applications have tried to start or use while the nodes were paused, or a zero
// value if no node responds. It asks one paused node, which asks the others.
func (r Cluster) pauseOf(ctx context.Context, views []survey.View) lease.Pause {
	ctx, cancel := context.WithTimeout(ctx, recoveryCheckTimeout)
	defer cancel()
	for _, v := range survey.ServingFirst(views) {
		if len(pausedMembers(v)) == 0 {
			continue
		}
		c, err := r.ClientOf(v.Destination)
		if err != nil {
			continue
		}
		pause, err := c.Pause(ctx)
		c.Close()
		if err == nil {
			return pause
		}
	}
	return lease.Pause{}
}
