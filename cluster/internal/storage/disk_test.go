package storage

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/durable"
)

func TestDirectoriesWithANewParentCanBeCreatedConcurrently(t *testing.T) {
	for range 30 {
		parent := filepath.Join(t.TempDir(), "a", "b", "c", "d")
		var nodes sync.WaitGroup
		for i := range 8 {
			nodes.Go(func() {
				if err := durable.MakeDir(filepath.Join(parent, fmt.Sprint(i))); err != nil {
					t.Error(err)
				}
			})
		}
		nodes.Wait()
	}
}
