package kube

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/client"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func TestAnInvalidConfigNamesItsField(t *testing.T) {
	valid := client.Config{Endpoints: []string{"http://127.0.0.1:8400"}}
	previous := &resourcelock.LeaseLock{LockConfig: resourcelock.ResourceLockConfig{Identity: "a"}}
	if _, err := NewLock(Config{Client: valid, Name: "widgets"}); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		field  string
		config Config
	}{
		{"Name", Config{Client: valid}},
		{"Name", Config{Client: valid, Name: "widgets.example.com"}},
		{"Client", Config{Name: "widgets"}},
		{"Resource", Config{Client: valid, Name: "widgets", Resource: "a\x00b"}},
		{"Identity", Config{Client: valid, Name: "widgets", Identity: "b", MigrateFrom: previous}},
	} {
		if _, err := NewLock(test.config); err == nil || !strings.Contains(err.Error(), test.field) {
			t.Errorf("%+v: got %v, want an error about %s", test.config, err, test.field)
		}
	}
}
