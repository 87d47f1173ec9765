package fsm

import (
	"reflect"
	"testing"

	"github.com/highwater/highwater/lease"
)

// A node repeats a retryable command after an unknown outcome. A second attempt of these would report a failure
// although the first was applied, or act on something that was created in between.
func TestUnsafeCommandsAreRetriedOnlyWithAKey(t *testing.T) {
	for _, c := range []Command{
		StartSequence{},
		DeleteSequence{},
		Revoke{},
		EndSession{},
		Batch{Commands: []Command{Acquire{}}},
		Batch{Commands: []Command{Renew{}, Release{}}},
	} {
		if TraitsOf(c).Retryable() {
			t.Errorf("%T%+v is retried without an idempotency key", c, c)
		}
		keyed := reflect.New(reflect.TypeOf(c)).Elem()
		keyed.Set(reflect.ValueOf(c))
		keyed.FieldByName("Key").Set(reflect.ValueOf(lease.Key{Text: "k"}))
		if !TraitsOf(keyed.Interface().(Command)).Retryable() {
			t.Errorf("%T is not retried with an idempotency key", c)
		}
	}
}
