package main

import (
	"fmt"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/once"
	"github.com/highwater/highwater/lease"
)

// recordWords has the name of each kind of record or marker, and what revoking it does.
var recordWords = map[once.Kind]struct{ name, removal string }{
	once.Succeeded: {"finished run", "this allows a rerun: the next host that starts this run repeats the job"},
	once.Coalesced: {"Celery's record of a coalesced run", "this allows a rerun: the jobs that the run has covered will run too"},
	once.Ended:     {"Celery's record of an ended job", "this allows a rerun: if the broker delivers the job again, it runs again"},
	once.Started:   {"Celery's marker of a started job", "the job's crashes are counted from the start again"},
	once.Ending:    {"Celery's marker of an ending job", "a copy of the job's message can run again"},
}

// recordLabel names a record or a marker in a list. It returns "" for any other lease.
func recordLabel(l lease.Lease) string {
	switch kind, job, id := once.Classify(l); kind {
	case once.Ordinary:
		return ""
	case once.Succeeded:
		return fmt.Sprintf("%s %s of %s", recordWords[kind].name, id, job)
	default:
		return recordWords[kind].name + " on " + job
	}
}

// recordStatement says what a record or a marker stands for. It returns "" for any other lease.
func recordStatement(l lease.Lease) string {
	switch kind, job, id := once.Classify(l); kind {
	case once.Ordinary:
		return ""
	case once.Succeeded:
		return fmt.Sprintf("the run %s of %s succeeded on %s at %s", id, job, l.Holder, wire.Time(l.GrantedAt))
	default:
		return fmt.Sprintf("%s, left by %s at %s", recordLabel(l), l.Holder, wire.Time(l.GrantedAt))
	}
}

// recordDetails is recordStatement with the time until the record is forgotten.
func recordDetails(l lease.Lease) string {
	statement := recordStatement(l)
	if statement == "" {
		return ""
	}
	return fmt.Sprintf("%s; forgotten in %v", statement, l.Remaining.Round(time.Second))
}

// recordRemoval says what revoking a record or a marker does. It returns "" for any other lease.
func recordRemoval(l lease.Lease) string {
	kind, _, _ := once.Classify(l)
	return recordWords[kind].removal
}
