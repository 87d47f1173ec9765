package main

import (
	"fmt"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/once"
	"github.com/highwater/highwater/lease"
)

// record is a lease that stores a fact, such as the success of a run, instead of protecting work. The results of its
// methods contain untrusted text.
type record struct {
	lease.Lease
	once.Description
}

func recordOf(l lease.Lease) (record, bool) {
	description, ok := once.Describe(l.Resource, l.Metadata)
	return record{l, description}, ok
}

// label returns a short name for the fact that r stores, such as "finished run RUN of JOB", for use in a list.
func (r record) label() string {
	if r.Run != "" {
		return fmt.Sprintf("finished run %s of %s", r.Run, r.Job)
	}
	return r.Label + " on " + r.Job
}

// statement describes the fact that the lease stores, such as which run has succeeded, and when.
func (r record) statement() string {
	if r.Run != "" {
		return fmt.Sprintf("the run %s of %s succeeded on %s at %s", r.Run, r.Job, r.Holder, wire.Time(r.GrantedAt))
	}
	return fmt.Sprintf("%s, left by %s at %s", r.label(), r.Holder, wire.Time(r.GrantedAt))
}

// details describes the fact that r stores, and the time until it is forgotten. Unless r is the record of a run, it
// also explains what r is for.
func (r record) details() string {
	details := fmt.Sprintf("%s; forgotten in %v", r.statement(), r.Remaining.Round(time.Second))
	if r.Run != "" {
		return details
	}
	return details + ". " + r.Purpose
}

// revocation describes the fact that r stores, followed by the effect of revoking r's lease.
func (r record) revocation() string {
	if r.Run != "" {
		return r.statement() + "; this allows a rerun: the next host that starts this run repeats the job"
	}
	return r.statement() + ". " + r.Removal
}
