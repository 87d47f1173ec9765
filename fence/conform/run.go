package conform

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Leases is the cluster from which the conformance check gets its tokens.
type Leases interface {
	// Acquire acquires a resource's lease for a holder, ending the lease that it acquired there before. The new lease
	// lasts until the next call for that resource, or the end of the run.
	Acquire(ctx context.Context, resource, holder string) (lease.Lease, error)
}

// Options configures a run.
type Options struct {
	// Target and Authority name the store and the cluster in the report.
	Target, Authority string
	// Resource is the resource to write to. Unless Owners is set, the run also writes to names that begin with Resource
	// and a slash.
	Resource string
	// Owners means that Resource holds the user's real data, not scratch data. The run then writes to no other
	// resource, and restores the original value even if the run fails. It also never invents a token that the guard
	// could accept, because that could raise the resource's mark above the cluster's tokens.
	Owners bool
	// Restart restarts the store. If it is nil, the cases that need a restart are skipped.
	Restart func(ctx context.Context) error
	// Note receives progress messages. It may be nil.
	Note func(text string)
	// Now returns the report's date. The default is time.Now.
	Now func() time.Time
}

const (
	// A writer counts as blocked by an open write if it takes longer than both minBlockedTime and blockedFactor times
	// its usual duration.
	minBlockedTime = 300 * time.Millisecond
	blockedFactor  = 10
	// busyAttempts limits the attempts at a write that finds the resource busy, and maxRetryAfter limits each wait
	// between them.
	busyAttempts  = 5
	maxRetryAfter = 10 * time.Minute
	// races is how often two holders write at the same moment.
	races = 6
	// restartTimeout limits how long a store may take to respond after its restart.
	restartTimeout = 2 * time.Minute
	// restoreTimeout limits each attempt to write the original value back to the user's resource after a run.
	restoreTimeout = 30 * time.Second
	// maxUserValue is the largest original value, in bytes, that the user's resource may have. The run must write that
	// value back at its end, and not every way of writing to a store can carry a larger value.
	maxUserValue = 64 << 10
)

// ErrInterrupted is returned by a run whose context has ended.
var ErrInterrupted = errors.New("the check was interrupted")

// Run attempts late writes on a target, and reports what the guard did. An error means that the run could not finish,
// for example because no lease was granted, or a value could not be read or restored. The report then has the results
// so far.
func Run(ctx context.Context, t Target, leases Leases, options Options) (Report, error) {
	if options.Now == nil {
		options.Now = time.Now
	}
	if options.Note == nil {
		options.Note = func(string) {}
	}
	r := &run{
		Options: options, ctx: ctx, target: t, leases: leases,
		lastValue: 1000, blockedTime: minBlockedTime, observed: map[string]string{},
	}
	r.report = Report{
		Date: options.Now(), Target: options.Target, Authority: options.Authority, Resource: options.Resource,
		Paths: t.Paths(), Tokens: []Used{}, Results: []Result{}, NotTried: []string{},
	}
	err := r.all()
	r.report.Holds = err == nil && len(r.report.Results) > 0 && len(r.report.Failed()) == 0
	return r.report, err
}

// run is the state of one call of [Run].
type run struct {
	Options
	ctx    context.Context
	target Target
	leases Leases
	report Report

	// err is why the run cannot continue. Once it is set, the methods that use the target or add to the report do
	// nothing, so a case can be written without checking each step.
	err error

	lastValue   int               // the last value written
	lastToken   fence.Token       // the last token acquired
	observed    map[string]string // each resource's value when it was last read
	original    string            // the value that the user's resource had before the run
	blockedTime time.Duration     // how long a writer must take to count as blocked by an open write
}

func (r *run) all() (err error) {
	if r.report.About, err = r.target.About(r.ctx); err != nil {
		return err
	}
	r.record(Result{Case: caseLevel, What: "the guard's enforcement level", Expected: "a level that enforces something",
		Seen: string(r.report.Level), OK: r.report.Level != fence.LevelNone})
	r.noteCooperative()
	if !r.Owners {
		return r.runCases("your own write paths: list them with --paths", r.everyPath, r.races, r.invalidTokens,
			r.foreignTokens, r.names, r.comparisons, r.deletion, r.overlaps, r.eviction, r.exemptions, r.lostUpdates,
			r.pruning, r.sealAndRestart)
	}
	if err := r.saveOriginal(); err != nil {
		return err
	}
	omitted := "other resources, holders and names, deletion, open writes, exemptions"
	// Suggest running without --paths, which tries the omitted cases on scratch data. Do not suggest it for the HTTP
	// proxy, which has no scratch data.
	if user, ok := r.target.(*userPaths); !ok || len(user.Target.Paths()) > 0 {
		omitted += ": run without --paths"
	}
	err = r.runCases(omitted,
		r.rehearseRestore, r.everyPath, r.races, r.invalidTokens, r.lostUpdates, r.sealAndRestart,
		func() { r.expectUndisturbed(r.Resource) })
	return errors.Join(err, r.restore())
}

// runCases runs the cases in order, until one sets r.err. omitted describes the cases that this run leaves out, for the
// report's list of what was not tried.
func (r *run) runCases(omitted string, cases ...func()) error {
	for _, c := range cases {
		if r.err == nil {
			c()
		}
	}
	r.report.NotTried = append(r.report.NotTried, omitted,
		"failover, restore from a backup, expiring marks, unlisted paths and roles")
	if r.ctx.Err() != nil {
		return ErrInterrupted
	}
	return r.err
}

// must calls do unless the run has failed, and fails the run if do does.
func must[T any](r *run, do func() (T, error)) (result T) {
	if r.err == nil {
		result, r.err = do()
	}
	return result
}

// attempt calls do, which presents a token to the guard, unless the run has failed.
func (r *run) attempt(do func() error) error {
	if r.err != nil {
		return r.err
	}
	return do()
}

// acquirePair acquires a resource's lease for holder A and then for holder B, which ends A's lease. It returns both
// tokens.
func (r *run) acquirePair(resource, path string) (a, b fence.Token) {
	return r.acquirePairAround(resource, path, func(fence.Token) {})
}

// writeAsFirst acquires the lease for holder A and then for holder B, and expects a write by A on path to be accepted.
// A normally writes after B's acquire, which shows that only the mark decides. If the guard confirms tokens with the
// cluster, A writes before B's acquire, while its lease is live.
func (r *run) writeAsFirst(reportedPath, path string) (a, b fence.Token) {
	write := func(a fence.Token) { r.expectWrite(caseFirstToken, path, "A writes", a) }
	if r.report.ConfirmsTokens {
		return r.acquirePairAround(r.Resource, reportedPath, write)
	}
	a, b = r.acquirePair(r.Resource, reportedPath)
	write(a)
	return a, b
}

// sealWhileLive seals a token if the guard confirms tokens with the cluster, and otherwise does nothing. Call it while
// the token's lease is live. The guard remembers the confirmation, and so accepts the token even after the lease has
// ended. A failure is ignored, because the later writes with the token reveal it.
func (r *run) sealWhileLive(token fence.Token) {
	if r.report.ConfirmsTokens {
		_ = r.seal(token)
	}
}

// acquirePairAround acquires a resource's lease for holder A, calls between with A's token, and then acquires the lease
// for holder B. It adds to the report whether both tokens rise above the mark.
func (r *run) acquirePairAround(resource, path string, between func(a fence.Token)) (a, b fence.Token) {
	mark := r.mark(resource)
	if a = r.acquire(resource, "A"); a.Number == mark.Number && mark.Holder == "" {
		// A's token equals the mark, because highwater fence raise --from-authority sets marks to the cluster's next
		// token. Acquire again, to get a token above the mark.
		a = r.acquire(resource, "A")
	}
	between(a)
	b = r.acquire(resource, "B")
	r.record(Result{Case: caseTokensRise, Path: path, What: "A acquires, then B: tokens rise, from above the mark",
		Expected: fmt.Sprint("above ", mark.Number), Seen: fmt.Sprintf("%d, %d", a.Number, b.Number),
		OK: mark.Number < a.Number && a.Number < b.Number})
	if r.err == nil && mark.Number >= a.Number {
		r.err = hint.With(
			fmt.Errorf("the mark of %s is %d, but the cluster's token is only %d", resource, mark.Number, a.Number),
			"use the cluster that issued the mark or, after a restore, run highwater floor --at-least %d; "+
				"if the mark is wrong, run highwater fence reset TARGET --from-authority", mark.Number)
	}
	return a, b
}

func (r *run) acquire(resource, who string) fence.Token {
	held := must(r, func() (lease.Lease, error) { return r.leases.Acquire(r.ctx, resource, holder(who)) })
	if r.err == nil {
		r.report.Tokens = append(r.report.Tokens, Used{held.Resource, held.Token, held.Holder})
		r.lastToken = fence.FromLease(held)
	}
	return r.lastToken
}

func holder(who string) string { return "fence-verify " + who }

func (r *run) mainPath() string { return r.target.Paths()[0] }

// newValue returns a value that has not been written before. It is a number, so that any column accepts it.
func (r *run) newValue() string {
	r.lastValue++
	return strconv.Itoa(r.lastValue)
}

func (r *run) record(result Result) {
	if r.err == nil {
		r.report.Results = append(r.report.Results, result)
	}
}

// recordNotAccepted records a failed result for a preparatory step that returned err, without which its case cannot
// continue.
func (r *run) recordNotAccepted(number int, what string, err error) {
	r.record(Result{Case: number, Path: r.mainPath(), What: what, Expected: "accepted", Seen: verdict(err)})
}

func (r *run) skip(what string) {
	if r.err == nil {
		r.report.NotTried = append(r.report.NotTried, what)
	}
}
