package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// survivorStartTimeout is how long finish-recovery --resume waits for a node that has just been started.
const survivorStartTimeout = time.Minute

// resumedPlan is the JSON output of finish-recovery --resume.
type resumedPlan struct {
	*recovery.Plan
	Resumed *resumption `json:"resumed,omitzero"` // nil if no node was resumed
}

// awaitLeader replaces views until an endpoint serves or rejects the API key. It leaves errors to the next request.
func (f *finishRecovery) awaitLeader(ctx context.Context, out *streams, views []survey.View) []survey.View {
	decides := func(v survey.View) bool {
		return v.Serves() || errors.Is(v.Err, &lease.Error{Code: lease.CodeUnauthenticated})
	}
	if !slices.ContainsFunc(views, decides) {
		out.note("waiting up to a minute for a leader")
	}
	end := time.Now().Add(survivorStartTimeout)
	for !slices.ContainsFunc(views, decides) && time.Now().Before(end) && sleep(ctx, healthInterval) == nil {
		views = f.nodes().AskAll(ctx)
	}
	return views
}

// thenResume resumes the cluster after the plan has been carried out, and prints the result of both.
func (f *finishRecovery) thenResume(ctx context.Context, out *streams, plan *recovery.Plan) error {
	// If the command is killed once it has resumed, this is how the operator knows that the recovery was finished.
	if !out.JSON {
		if err := out.print(nil, func(w io.Writer) { printFinished(w, plan) }); err != nil {
			return err
		}
	}
	done, failure := f.resumeIfSafe(ctx, out, plan)
	result := resumedPlan{Plan: plan}
	if len(done.Nodes) > 0 {
		result.Resumed = &done
	}
	return errors.Join(failure, out.print(result, func(w io.Writer) {
		if result.Resumed != nil {
			resumption{Nodes: done.Nodes}.print(w) // the frozen sequences have been named above
			fmt.Fprintln(w, removePausedSetting)
		}
	}))
}

// resumeIfSafe fails where resume would warn and ask, because --yes has confirmed only the plan.
func (f *finishRecovery) resumeIfSafe(ctx context.Context, out *streams, plan *recovery.Plan) (done resumption, _ error) {
	const staysPaused = "the cluster stays paused"
	if unchecked := slices.Concat(plan.Unchecked, plan.Unprotected); len(unchecked) > 0 {
		err := fmt.Errorf("%s, because these sequences are unchecked and could repeat values: %s",
			staysPaused, strings.Join(unchecked, ", "))
		return done, hint.With(err, "run this command again, and add --sequence NAME=START for each, above your own data")
	}
	r := resume{clientFlags: f.clientFlags}
	began, views := time.Now(), r.nodes().AskAll(ctx)
	if err := checkOneCluster(views, staysPaused); err != nil {
		return done, err
	}
	risk := r.findRisk(ctx, views)
	if !slices.ContainsFunc(views, survey.View.Serves) {
		risk.Warning = "no endpoint has a leader"
	}
	if risk.Warning != "" {
		return done, hint.With(fmt.Errorf("%s: %s", staysPaused, risk.Warning),
			"a node may have restarted or joined meanwhile; run this command again")
	}
	err := r.resumeCluster(ctx, survey.ServingFirst(views), began, &done, out)
	if err == nil && len(done.StillPaused) > 0 {
		err = errors.New(done.remainder())
	}
	if err != nil {
		return done, hint.With(err, "the recovery is finished; run highwater resume, with each node's own URL in --endpoints")
	}
	return done, nil
}
