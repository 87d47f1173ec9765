package once

import (
	"encoding/json/v2"
	"regexp"

	"github.com/highwater/highwater/lease"
)

// Kind says what a lease stands for, if nobody holds it to work. The console's records.js has the same rules.
type Kind int

// Python's Celery adapter leaves all kinds but the first two.
const (
	Ordinary  Kind = iota
	Succeeded      // JOB/.done/RUN, without metadata: a named run has succeeded
	Coalesced      // JOB/.done/FINGERPRINT, with the run's token in its metadata
	Ended          // JOB/.done/ID/ATTEMPT, or from v0.17.0 JOB/.done/ID with the token 0: a job has succeeded or failed
	Started        // JOB/.started/ID/ATTEMPT: a redelivered job is running, or has crashed
	Ending         // JOB/.ending/ID/ATTEMPT: a job is storing its outcome
)

var (
	recordName = regexp.MustCompile(`^(.+)/\.done/([^/]+)$`)
	celeryName = regexp.MustCompile(`^(.+)/\.(done|started|ending)/([^/]+)/\d+(?:\.\d+\.\d+)?$`)

	celeryKinds = map[string]Kind{"done": Ended, "started": Started, "ending": Ending}
)

// Classify returns the kind of a lease. Unless that is Ordinary, it also returns the job's resource, and the name of the
// run or Celery's ID for it.
func Classify(l lease.Lease) (kind Kind, job, id string) {
	if m := celeryName.FindStringSubmatch(l.Resource); m != nil {
		return celeryKinds[m[2]], m[1], m[3]
	}
	m := recordName.FindStringSubmatch(l.Resource)
	var metadata struct {
		Token *lease.Token `json:"token"`
	}
	switch {
	case m == nil || !runName.MatchString(m[2]):
		return Ordinary, "", ""
	case l.Metadata == nil:
		return Succeeded, m[1], m[2]
	case json.Unmarshal(l.Metadata, &metadata) != nil || metadata.Token == nil:
		return Ordinary, "", ""
	case *metadata.Token == 0:
		return Ended, m[1], m[2]
	}
	return Coalesced, m[1], m[2]
}
