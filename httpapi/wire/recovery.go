package wire

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// Recovery is the response to GET /v1/cluster/recovery. [lease.Recovery] describes its fields.
type Recovery struct {
	LastToken  lease.Token `json:"last_token"`
	AutoFloor  lease.Token `json:"automatic_floor,omitzero"`
	ClockDoubt string      `json:"clock_doubt,omitzero"`
	MaxFloor   lease.Token `json:"max_floor"`
	Leases     int         `json:"leases"`
	BlockedMS  int64       `json:"blocked_ms,omitzero"`
	Finished   bool        `json:"finished"`
}

// Pause is the response to GET /v1/node/pause. [lease.Pause] describes its fields.
type Pause struct {
	RefusedStarts    []string `json:"refused_starts"`
	UnknownSequences []string `json:"unknown_sequences"`
	ListeningMS      int64    `json:"listening_ms"`
	Overflowed       []string `json:"overflowed_nodes,omitempty"`
	Unasked          []string `json:"unasked_nodes,omitempty"`
}

// FromPause converts a pause to its response.
func FromPause(p lease.Pause) Pause {
	return Pause{p.RefusedStarts, p.UnknownSequences, p.Listening.Milliseconds(), p.Overflowed, p.Unasked}
}

// ToPause is the inverse of [FromPause].
func (p Pause) ToPause() lease.Pause {
	return lease.Pause{
		RefusedStarts: p.RefusedStarts, UnknownSequences: p.UnknownSequences, Listening: time.Duration(p.ListeningMS) * time.Millisecond,
		Overflowed: p.Overflowed, Unasked: p.Unasked,
	}
}

// FinishRecovery is the body of POST /v1/cluster/recovery. [lease.FinishRequest] describes its fields.
type FinishRecovery struct {
	AtLeast lease.Token            `json:"at_least"`
	Force   bool                   `json:"force,omitzero"`
	Starts  map[string]lease.Token `json:"starts,omitempty"`
}

var finishRecoveryFields = body(
	required(token("at_least", func(f *FinishRecovery) *lease.Token { return &f.AtLeast })),
	value("force", (*reader).boolean, func(f *FinishRecovery) *bool { return &f.Force }),
	value("starts", (*reader).starts, func(f *FinishRecovery) *map[string]lease.Token { return &f.Starts }),
)

// ReadFinishRecovery parses the body of POST /v1/cluster/recovery.
func ReadFinishRecovery(body []byte) (FinishRecovery, error) {
	parsed, err := finishRecoveryFields.parse(body)
	if err == nil {
		err = parsed.ToFinish().Check()
	}
	return parsed, err
}

// ToFinish converts the body to its request.
func (f FinishRecovery) ToFinish() lease.FinishRequest {
	return lease.FinishRequest{AtLeast: f.AtLeast, Force: f.Force, Starts: f.Starts}
}

func (r *reader) starts(field string) (map[string]lease.Token, error) {
	if kind := r.dec.PeekKind(); kind != '{' && kind != 0 {
		return nil, lease.BadRequest(field, "must be an object that maps the names of sequences to their starts")
	}
	starts := map[string]lease.Token{}
	return starts, r.object(func(name []byte) error {
		sequence := string(name) // reading the value invalidates name
		start, err := r.integer(field, 1, int64(lease.MaxToken))
		starts[sequence] = lease.Token(start)
		return err
	})
}
