package fsm

import (
	"reflect"
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

// A command whose traits omit its Key field would compile, but not be idempotent.
func TestEveryCommandReportsItsKindAndKey(t *testing.T) {
	for kind, decode := range decoders {
		if decode == nil {
			continue
		}
		c := zeroCommand(t, decode)
		filled := reflect.New(reflect.TypeOf(c)).Elem()
		filled.Set(reflect.ValueOf(c))
		var key lease.Key
		var caller lease.Caller
		if field := filled.FieldByName("Key"); field.IsValid() {
			key, caller = lease.Key{Text: "k"}, lease.Caller{Name: "owner"}
			field.Set(reflect.ValueOf(key))
			filled.FieldByName("Caller").Set(reflect.ValueOf(caller))
		}
		got := filled.Interface().(Command).traits()
		if int(got.kind) != kind || got.key != key || got.caller.Name != caller.Name {
			t.Errorf("%T of kind %d has traits %+v", c, kind, got)
		}
	}
}

func TestTraitsSayHowACommandIsSubmitted(t *testing.T) {
	limited := lease.Caller{Quota: lease.Quota{Leases: 1}}
	for _, c := range []struct {
		command Command
		want    string
	}{
		{SetFloor{}, "retryable"},
		{Acquire{}, "forwardable retryable grants"},
		{Acquire{Caller: limited}, "forwardable retryable grants quota"},
		{Renew{}, "forwardable retryable urgent"},
		{Release{}, "forwardable retryable urgent"},
		{RenewSession{}, "forwardable retryable urgent"},
		{Revoke{Caller: limited}, "forwardable"},
		{Batch{Commands: do(Renew{})}, "forwardable retryable urgent"},
		{Batch{Commands: do(Renew{}, Acquire{})}, "forwardable grants"},
	} {
		traits := TraitsOf(c.command)
		for name, got := range map[string]bool{
			"forwardable": traits.Forwardable(), "retryable": traits.Retryable(), "grants": traits.Grants(),
			"urgent": traits.Urgent(), "quota": HasQuota(c.command),
		} {
			if want := strings.Contains(c.want, name); got != want {
				t.Errorf("%T%+[1]v: %s = %t, want %t", c.command, name, got, want)
			}
		}
	}
}

// zeroCommand returns the command that a decoder makes of one byte and enough zeros.
func zeroCommand(t *testing.T, decode func(reader) (Command, error)) Command {
	for _, first := range []byte{0, 2} {
		for zeros := range 64 {
			if c, err := decode(reader{b: append([]byte{first}, make([]byte, zeros)...)}); err == nil {
				return c
			}
		}
	}
	t.Fatal("a decoder accepts no command with empty fields")
	return nil
}
