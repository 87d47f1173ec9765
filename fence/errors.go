package fence

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"regexp"

	"github.com/highwater/highwater/lease"
)

// Errors of guarded writes, for use with errors.Is.
var (
	// ErrFenced means that the resource will never accept the token again: stop working.
	// The error is a *StaleTokenError or a *ConflictError.
	ErrFenced = errors.New("fenced: another holder has taken over")
	// ErrNoToken means that a write presented no token for its resource. Fix the writer; do not retry.
	ErrNoToken = errors.New("fencing token required")
	// ErrBusy means that another transaction, usually an older token's, blocks the guard. Nothing changed; retry with
	// the same token. A write through a SQL guard returns a *BusyError.
	ErrBusy = errors.New("an older write is still in progress")
	// ErrEvicted means that the database session ended during a guarded transaction. The error is an *EvictedError.
	ErrEvicted = errors.New("the database session ended during a guarded transaction")
)

// BusyError says that a guard gave up waiting for another transaction, which it could not evict.
type BusyError struct {
	Resource string // empty if the wait was not for one resource
	Cause    error  // the driver's error
	// Own means that the writer was waiting for itself: InTx sets it if another call in this process had an open
	// transaction with the same token. Unless a lease was sealed, its transactions wait for each other until one of
	// them commits. In SQLite they wait for each other even after a seal.
	Own bool
}

func (e *BusyError) Error() string {
	text := ErrBusy.Error()
	if e.Own {
		text = "another transaction of the same lease is still in progress"
	}
	if e.Resource != "" {
		text += " on " + e.Resource
	}
	if e.Cause != nil {
		text += ": " + e.Cause.Error()
	}
	return text
}

func (e *BusyError) Is(target error) bool { return target == ErrBusy }
func (e *BusyError) Unwrap() error        { return e.Cause }

// EvictedError says that the database session ended after its tokens were admitted, as it does when a newer token
// evicts it. An administrator or a network failure can end a session in the same way. If the guard has since
// confirmed that the token is stale, the error also matches [ErrFenced].
type EvictedError struct {
	Resource string
	Token    int64
	// InDoubt is set if the session ended during the commit, which may have succeeded; the error then matches
	// lease.ErrOutcomeUnknown. Otherwise the transaction was rolled back.
	InDoubt bool
	Cause   error
}

func (e *EvictedError) Error() string {
	outcome := "the transaction was rolled back"
	if e.InDoubt {
		outcome = "the outcome of the commit is unknown"
	}
	return fmt.Sprintf("the database session of token %d for %s ended, as it does when a newer token evicts it; %s: %v",
		e.Token, e.Resource, outcome, e.Cause)
}

func (e *EvictedError) Is(target error) bool {
	return target == ErrEvicted || e.InDoubt && lease.ErrOutcomeUnknown.Is(target)
}

func (e *EvictedError) Unwrap() error { return e.Cause }

// StaleTokenError says that the resource has accepted a larger token.
type StaleTokenError struct {
	Resource         string
	Token, HighWater int64
	Cause            error // the driver's error
}

func (e *StaleTokenError) Error() string {
	return fmt.Sprintf("fence stale token=%d high_water=%d resource=%s", e.Token, e.HighWater, e.Resource)
}

func (e *StaleTokenError) Is(target error) bool { return target == ErrFenced }
func (e *StaleTokenError) Unwrap() error        { return e.Cause }

// ConflictError reports that another holder used the same token. A split brain, or a restore
// without a raised floor, can issue a token twice.
type ConflictError struct {
	Resource string
	Token    int64
	Cause    error // the driver's error
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("fence conflict token=%d resource=%s: used by another holder", e.Token, e.Resource)
}

func (e *ConflictError) Is(target error) bool { return target == ErrFenced }
func (e *ConflictError) Unwrap() error        { return e.Cause }

// SQLSTATEs that this package recognizes. Those that begin with TF come from the PostgreSQL guard, and [Translate]
// turns each into an error of this package. The guard's other codes (TF004 unacceptable token, TF005 operation that
// cannot be fenced, TF006 tampering) are not translated, so callers find them in the driver's error.
const (
	stateStale    = "TF001"
	stateNoClaim  = "TF002"
	stateConflict = "TF003"

	stateReadOnly      = "25006"
	stateLockTimeout   = "55P03"
	stateSerialization = "40001"
	stateDeadlock      = "40P01"
	stateTerminated    = "57P01"
	stateNotAccepting  = "57P03"
	stateUnknown       = "40003"
	stateInternal      = "XX000" // internal error; Pgpool-II also sends it when it loses its server
	stateDiskFull      = "53100"
	stateIOError       = "58030"
)

// driverError holds the fields of a PostgreSQL error. In pgx and lib/pq, SQLState is a method, and the others are
// fields, read by reflection so that this package needs neither driver. Bun's pgdriver has one method for all fields.
type driverError struct {
	state, detail, where string
	severity             string // in English, if the driver keeps the untranslated text
}

// guardFunction finds a call of one of the guard's SQL functions in the context of a PostgreSQL error. It matches only
// the function's name, because the server translates the surrounding words into its own language.
var guardFunction = regexp.MustCompile(`\bfence\.\w+\(`)

// inGuard says whether the error occurred inside the guard.
func (e driverError) inGuard() bool { return guardFunction.MatchString(e.where) }

func readDriverError(err error) driverError {
	var bun interface{ Field(code byte) string }
	if errors.As(err, &bun) {
		return driverError{bun.Field('C'), bun.Field('D'), bun.Field('W'), cmp.Or(bun.Field('V'), bun.Field('S'))}
	}
	var s interface{ SQLState() string }
	if !errors.As(err, &s) {
		return driverError{}
	}
	field := func(name string) string {
		v := reflect.Indirect(reflect.ValueOf(s))
		if v.Kind() != reflect.Struct {
			return ""
		}
		if f := v.FieldByName(name); f.Kind() == reflect.String {
			return f.String()
		}
		return ""
	}
	return driverError{s.SQLState(), field("Detail"), field("Where"), cmp.Or(field("SeverityUnlocalized"), field("Severity"))}
}

// Translate wraps a guard's rejection in the matching error of this package. It returns other errors,
// and nil, unchanged. A lock timeout (55P03) is ErrBusy only if it occurred inside the guard.
func Translate(err error) error {
	if errors.Is(err, ErrFenced) || errors.Is(err, ErrNoToken) || errors.Is(err, ErrBusy) {
		return err
	}
	d := readDriverError(err)
	var at struct {
		Resource  string `json:"resource"`
		Token     int64  `json:"token"`
		HighWater int64  `json:"high_water"`
	}
	// An unreadable detail leaves the fields zero; the SQLSTATE alone decides the kind of error.
	_ = json.Unmarshal([]byte(d.detail), &at)
	switch {
	case d.state == stateStale:
		return &StaleTokenError{Resource: at.Resource, Token: at.Token, HighWater: at.HighWater, Cause: err}
	case d.state == stateConflict:
		return &ConflictError{Resource: at.Resource, Token: at.Token, Cause: err}
	case d.state == stateNoClaim:
		return fmt.Errorf("%w: %w", ErrNoToken, err)
	case d.state == stateLockTimeout && d.inGuard():
		return &BusyError{Resource: at.Resource, Cause: err}
	}
	return err
}

// Check applies [Translate] to err. If a guard has rejected one of ctx's tokens, because it is stale or another holder
// has used it, Check also cancels the context that WithToken made for that token. InTx and Seal call Check; call it
// yourself around SQL that you send without them. If err results from ctx ending, Check adds the cause, such as a lost
// lease.
func Check(ctx context.Context, err error) error {
	err = Translate(err)
	var stale *StaleTokenError
	var conflict *ConflictError
	switch {
	case errors.As(err, &stale):
		stop(ctx, stale.Resource, stale.Token, err)
	case errors.As(err, &conflict):
		stop(ctx, conflict.Resource, conflict.Token, err)
	case ctx.Err() != nil && !errors.Is(err, context.Cause(ctx)) &&
		(errors.Is(err, ctx.Err()) || errors.Is(err, sql.ErrTxDone) || errors.Is(err, ErrEvicted)):
		return fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return err
}

// HTTPStatus is the status that a guarded service returns for err: 412 stale,
// 409 conflict, 428 no token, 503 busy, 500 for every other error. A stale
// token is not 409, because some clients retry a 409 automatically.
func HTTPStatus(err error) int {
	err = Translate(err)
	var conflict *ConflictError
	switch {
	case errors.As(err, &conflict):
		return http.StatusConflict
	case errors.Is(err, ErrFenced):
		return http.StatusPreconditionFailed
	case errors.Is(err, ErrNoToken):
		return http.StatusPreconditionRequired
	case errors.Is(err, ErrBusy):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
