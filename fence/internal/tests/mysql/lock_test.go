package mysql_test

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/internal/sealtest"
)

func TestLockSealsAsAWriter(t *testing.T) {
	d := guarded(t)
	sealtest.Run(t, strings.Replace(d.target(), "root@", d.app+"@", 1), nil, fencemysql.Guard(d.root))
}
