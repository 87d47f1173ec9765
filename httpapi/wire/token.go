package wire

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// Token is the response to GET /v1/tokens/{token}. For a forgotten token, only Token and State are set.
type Token struct {
	Token     lease.Token      `json:"token"`
	State     lease.TokenState `json:"state"`
	Resources []string         `json:"resources,omitzero"`
	Holder    string           `json:"holder,omitzero"`
	GrantedAt Time             `json:"granted_at,omitzero"`
	EndedAt   Time             `json:"ended_at,omitzero"`
	// SupersededBy is the token of the next grant of one of this token's resources.
	SupersededBy lease.Token `json:"superseded_by,omitzero"`
	// RevokedBy is the name of the API key that revoked the lease. Note is the reason that was given for the
	// revocation.
	RevokedBy string `json:"revoked_by,omitzero"`
	Note      string `json:"note,omitzero"`
	// MinHoldRemainingMS is the time left of the grant's minimum hold, in milliseconds.
	MinHoldRemainingMS int64 `json:"min_hold_remaining_ms,omitzero"`
	// Restored reports that the token is current, but from before a restore, so that its lease cannot be renewed.
	Restored bool `json:"restored,omitzero"`
}

// FromToken converts a token's history to its response.
func FromToken(t lease.TokenInfo) Token {
	return Token{
		Token: t.Token, State: t.State, Resources: t.Resources, Holder: t.Holder, GrantedAt: Time(t.GrantedAt),
		EndedAt: Time(t.EndedAt), SupersededBy: t.SupersededBy, RevokedBy: t.By, Note: t.Note,
		MinHoldRemainingMS: t.MinHoldRemaining.Milliseconds(), Restored: t.Restored,
	}
}

// ToToken reverses [FromToken].
func (t Token) ToToken() lease.TokenInfo {
	return lease.TokenInfo{
		Token: t.Token, State: t.State, Resources: t.Resources, Holder: t.Holder, GrantedAt: time.Time(t.GrantedAt),
		EndedAt: time.Time(t.EndedAt), SupersededBy: t.SupersededBy, By: t.RevokedBy, Note: t.Note,
		MinHoldRemaining: milliseconds(t.MinHoldRemainingMS), Restored: t.Restored,
	}
}
