package wire

import "github.com/highwater/highwater/lease"

// Recovery is the response to GET /v1/cluster/recovery. [lease.Recovery] describes its fields.
type Recovery struct {
	LastToken  lease.Token `json:"last_token"`
	AutoFloor  lease.Token `json:"automatic_floor,omitzero"`
	ClockDoubt string      `json:"clock_doubt,omitzero"`
	MaxFloor   lease.Token `json:"max_floor"`
	Leases     int         `json:"leases"`
	Finished   bool        `json:"finished"`
}
