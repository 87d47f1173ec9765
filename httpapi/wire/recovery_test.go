package wire

import (
	"encoding/json/v2"
	"errors"
	"maps"
	"testing"

	"github.com/highwater/highwater/lease"
)

func FuzzFinishRecoveryBody(f *testing.F) {
	for _, starts := range []string{
		`{"a":1,"b\u00e9":999}`, `{}`, `null`, `[]`, `{"a":0}`, `{"":1}`, `{"a":1,"a":2}`, `{"a":null}`, `{"a":`,
	} {
		f.Add([]byte(`{"at_least":5,"starts":` + starts + `}`))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		got, err := ReadFinishRecovery(body)
		if err != nil {
			if !errors.Is(err, lease.ErrBadRequest) {
				t.Fatalf("ReadFinishRecovery(%q) = %v, want a bad-request", body, err)
			}
			return
		}
		again, err := json.Marshal(got)
		if err != nil {
			t.Fatal(err)
		}
		if back, err := ReadFinishRecovery(again); err != nil || !maps.Equal(back.Starts, got.Starts) {
			t.Fatalf("ReadFinishRecovery(%s) = %+v, %v; want %+v", again, back, err, got)
		}
	})
}
