// Package buckets runs the recipe of docs/guards/s3.md on MinIO, with real tools.
package buckets

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Isolated(m, "mount --bind testdata/hosts /etc/hosts") } // the page's host names

var must = testkit.Must
