// Package conform is the conformance check for guards. It attempts late writes on each listed write path of a live
// store, and reports the expected and actual results.
//
// It treats the guard as a black box: it writes, then reads back the value and the mark. It finds unguarded paths,
// wrong comparisons, marks lost in a restart, and checks made before locking. It does not try unlisted paths, all
// interleavings, failover or restores.
//
// This package is the machinery behind highwater fence verify. Its API can change in any release.
package conform

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/highwater/highwater/fence"
)

// ProbeResource is the resource for the conformance check's scratch data, and the prefix of the other names that it
// uses. These names are reserved: unlike any other marks, their marks are removed after a run.
const ProbeResource = "fence-verify"

// IsProbe reports whether a resource name is reserved for the conformance check's scratch data.
func IsProbe(resource string) bool {
	return resource == ProbeResource || strings.HasPrefix(resource, ProbeResource+"/")
}

// Target is a guarded store, as the conformance check sees it. Each guard's package has a Target, called Prober, that
// writes to scratch data and removes the data in Close. [OwnersPaths] makes a Target from the user's write paths.
//
// The check calls one method at a time, except that two calls of Write can overlap.
type Target interface {
	// About describes the target. It writes nothing.
	About(ctx context.Context) (About, error)
	// Paths returns the names of the write paths, the most common one first.
	Paths() []string
	// Write writes value to a resource on a path, presenting the tokens. Without tokens it acts as a writer that is
	// unaware of the guard. A rejection by the guard matches fence.ErrFenced, fence.ErrNoToken or fence.ErrBusy, and
	// any other rejection ErrRefused. Other errors mean that the attempt failed.
	Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error
	// Seal presents a token without writing. Its errors are Write's, or errors.ErrUnsupported.
	Seal(ctx context.Context, token fence.Token) error
	// Read returns a resource's current value, or "" if it has none.
	Read(ctx context.Context, resource string) (string, error)
	// Mark returns a resource's mark.
	Mark(ctx context.Context, resource string) (fence.Mark, error)
	// Close removes the scratch data and the marks of the resources that [IsProbe] matches. It then closes the
	// connections.
	Close() error
}

// Deleter is a Target that can delete a resource's value. Tokens and errors are as for Write.
type Deleter interface {
	Delete(ctx context.Context, resource string, tokens ...fence.Token) error
}

// Opener is a Target that supports Seal, and can keep a write open after the guard has admitted it. Other methods may
// be called meanwhile.
type Opener interface {
	// Open begins a write on the first write path that Target.Paths lists, and returns when the guard has admitted the
	// write. It fails with the same errors as Target.Write.
	Open(ctx context.Context, resource, value string, tokens ...fence.Token) (Pending, error)
}

// Pending is an open write. Call exactly one of its methods.
type Pending interface {
	// Commit completes the write. Its errors are Write's.
	Commit(ctx context.Context) error
	// Abort cancels the write and restores the previous mark. It returns errors.ErrUnsupported if the mark stays
	// raised, as it does in a guard that stores the mark before the data.
	Abort(ctx context.Context) error
}

// Hold turns a write that has a callback into an open write, for implementing Opener.Open. It suits a guard that runs
// the callback after checking the token and before storing the data.
//
// The function hold must perform the write, call inside from the callback, and fail if inside fails. inside blocks
// until the result's Commit or Abort is called, and may be called repeatedly. Abort leaves the mark raised.
func Hold(hold func(inside func() error) error) (Pending, error) {
	h := &heldWrite{entered: make(chan struct{}), resume: make(chan error, 1), finished: make(chan error, 1)}
	wait := sync.OnceValue(func() error {
		close(h.entered)
		return <-h.resume
	})
	go func() { h.finished <- hold(wait) }()
	select {
	case <-h.entered:
		return h, nil
	case err := <-h.finished:
		return nil, err
	}
}

type heldWrite struct {
	entered          chan struct{}
	resume, finished chan error
}

var errAborted = errors.New("aborted")

func (h *heldWrite) Commit(context.Context) error {
	h.resume <- nil
	return <-h.finished
}

func (h *heldWrite) Abort(context.Context) error {
	h.resume <- errAborted
	if err := <-h.finished; !errors.Is(err, errAborted) {
		return err
	}
	return errors.ErrUnsupported
}

// Witness is a Target that knows which account raised a mark. The report uses it to show whose write access was tested.
type Witness interface {
	// RaisedBy returns the account that raised the resource's mark, as in Access.Who, and the objects that its
	// transaction wrote to, as in Access.What. wrote is nil if the objects are unknown.
	RaisedBy(ctx context.Context, resource string) (who string, wrote []string, err error)
}

// About describes a target in a report.
type About struct {
	// Server is the product and its version, such as "PostgreSQL 15.18".
	Server string `json:"server"`
	// Marks says where the marks are stored, such as "table fence.high_water of the database billing".
	Marks string `json:"marks"`
	// Level is the enforcement level, and Findings are the reasons for it. If this kind of store can never reach the
	// highest level, the first finding says why.
	Level    fence.Level     `json:"level"`
	Findings []fence.Finding `json:"findings"`
	// Access lists who can write to the guarded data. It reveals write paths that the check may have missed.
	Access []Access `json:"access,omitempty"`
	// Cooperative is set for a SQL database with a cooperative guard. Outside its guarded tables, if it has any, a write
	// is accepted without a token of its resource.
	Cooperative bool `json:"cooperative,omitzero"`
	// ConfirmsTokens is set for a guard that asks the cluster whether a token holds its lease. Such a guard rejects a
	// token that is first presented after its lease has ended, even if it is above the mark.
	ConfirmsTokens bool `json:"confirms_tokens,omitzero"`
}

// Access is one account's write access to guarded data.
type Access struct {
	Who  string `json:"who"`  // a role, user or trigger
	What string `json:"what"` // a table or setting
	May  string `json:"may"`  // Who's permissions on What
	// Tried names the user's write paths (--paths) that the check saw writing to What as Who, separated by commas.
	// [Run] fills it in, so a Target leaves it empty.
	Tried string `json:"tried,omitempty"`
}

// ErrRefused matches a rejection that the target did not attribute to a token, such as a missing permission or a number
// that is out of range.
var ErrRefused = errors.New("refused")
