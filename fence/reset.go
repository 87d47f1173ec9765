package fence

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// NamedMark is a stored mark with its resource. An empty Resource stands for the minimum mark, which applies to
// names that have no mark of their own.
type NamedMark struct {
	Resource string      `json:"resource"`
	Token    lease.Token `json:"token"`
}

// Reset asks a guard to lower marks that no authority issued. Lowering any other mark lets late writes through,
// so use highwater fence reset, which compares each mark with the cluster's last token.
type Reset struct {
	// Marks are lowered only if they still have the listed token. A lowered mark has no holder.
	Marks []NamedMark
	// To is the new mark: the cluster's last token + 1.
	To lease.Token
	// Authority names the cluster. The guard only copies it into the [ResetRecord].
	Authority string
}

// Check rejects a reset that would raise a mark, or whose new mark is no valid token.
func (r Reset) Check() error {
	if err := lease.CheckToken("to", r.To); err != nil {
		return err
	}
	for _, m := range r.Marks {
		if m.Token <= r.To {
			return lease.BadRequest("to", "must be below the mark %d", m.Token)
		}
	}
	return nil
}

// ResetRecord is what a guard keeps of a [Reset].
type ResetRecord struct {
	At        time.Time   `json:"at"`
	By        string      `json:"by"` // the account or user, as far as the store knows it
	Authority string      `json:"authority"`
	To        lease.Token `json:"to"`
	Marks     int64       `json:"marks"`   // how many marks were lowered, including the minimum mark
	Highest   lease.Token `json:"highest"` // the highest of the lowered marks, before the reset
}
