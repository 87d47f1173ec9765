// Package schema is the input from which ent generated the directory above. To regenerate it, run this in the module's
// root, then go mod tidy:
//
//	go run -mod=mod entgo.io/ent/cmd/ent generate ./testdata/ent/schema
package schema

import (
	"entgo.io/ent"
	"entgo.io/ent/schema/field"
)

// Invoice is a row of the table invoices.
type Invoice struct{ ent.Schema }

// Fields implements ent.Interface.
func (Invoice) Fields() []ent.Field { return []ent.Field{field.Int("amount")} }
