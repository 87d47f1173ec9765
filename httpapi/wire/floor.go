package wire

import "github.com/highwater/highwater/lease"

// Floor is the response to GET and POST /v1/cluster/floor.
type Floor struct {
	Floor     lease.Token `json:"floor"`
	LastToken lease.Token `json:"last_token"`
}

// FromFloor converts a floor to its response.
func FromFloor(f lease.Floor) Floor { return Floor{f.Floor, f.LastToken} }

// ToFloor reverses [FromFloor].
func (f Floor) ToFloor() lease.Floor { return lease.Floor{Floor: f.Floor, LastToken: f.LastToken} }

// RaiseFloor is the body of POST /v1/cluster/floor.
type RaiseFloor struct {
	AtLeast lease.Token `json:"at_least"`
	Force   bool        `json:"force,omitzero"`
}

var raiseFloorFields = body(
	required(token("at_least", func(f *RaiseFloor) *lease.Token { return &f.AtLeast })),
	value("force", (*reader).boolean, func(f *RaiseFloor) *bool { return &f.Force }),
)

// ReadRaiseFloor parses the body of POST /v1/cluster/floor.
func ReadRaiseFloor(body []byte) (RaiseFloor, error) {
	parsed, err := raiseFloorFields.parse(body)
	if err == nil {
		err = lease.CheckToken("at_least", parsed.AtLeast)
	}
	return parsed, err
}
