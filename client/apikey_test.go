package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestATokenIsCopiedOnlyWhenItChanges(t *testing.T) {
	path, token := filepath.Join(t.TempDir(), "token"), strings.Repeat("t", 1000)
	if err := os.WriteFile(path, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := New(Config{Endpoints: []string{"http://127.0.0.1:1"}, APIKeyFile: path})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var header string
	if n := testing.AllocsPerRun(10_000, func() { header = c.authorization() }); n > 0 || header != "Bearer "+token {
		t.Errorf("%v allocations for the header %.20q", n, header)
	}

	if err := os.WriteFile(path, []byte("next"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.keyFile.Expire()
	testkit.Until(t, "the header to have the new token", func() bool { return c.authorization() == "Bearer next" })
}
