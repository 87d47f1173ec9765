// Package schema is the input from which ent generates the directory above.
package schema

import (
	"entgo.io/ent"
	"entgo.io/ent/schema/field"
)

// Invoice is a row of the table invoices.
type Invoice struct{ ent.Schema }

// Fields implements ent.Interface.
func (Invoice) Fields() []ent.Field { return []ent.Field{field.Int("amount")} }
