package once

import (
	"encoding/json/v2"
	"regexp"
	"strings"
)

// Description describes a record, for showing it to users. A record is a lease that stores a fact, such as the success
// of a run of lock --once, instead of protecting work.
//
// For the record of such a run, only Job and Run are set, from the lease's name. For any other record, all fields but
// Run are set, from the field "record" of the lease's metadata. Any client can write that metadata, so those texts are
// untrusted.
type Description struct {
	Job     string `json:"job"` // the job's resource
	Run     string `json:"-"`
	Label   string `json:"label"`
	Purpose string `json:"purpose"` // a text that tells users what effect the lease has while it exists
	Removal string `json:"removal"` // a text that tells users what happens if they revoke the lease
}

var recordName = regexp.MustCompile(`^(.+)/\.done/([^/]+)$`)

// Describe reports whether a lease is a record, which stores a fact such as a job's success instead of protecting work.
// If so, it also returns the record's description. The console's records.js has the same rules.
func Describe(resource string, metadata []byte) (Description, bool) {
	if !strings.Contains(resource, "/.") {
		return Description{}, false
	}
	if len(metadata) == 0 {
		m := recordName.FindStringSubmatch(resource)
		if m == nil || !runName.MatchString(m[2]) {
			return Description{}, false
		}
		return Description{Job: m[1], Run: m[2]}, true
	}
	var fields struct {
		Record Description `json:"record"`
	}
	err := json.Unmarshal(metadata, &fields)
	d := fields.Record
	// Require every field and the resource's prefix, because an application's own metadata may also have a field named
	// "record".
	if err != nil || d.Label == "" || d.Purpose == "" || d.Removal == "" || !strings.HasPrefix(resource, d.Job+"/.") {
		return Description{}, false
	}
	return d, true
}
