//go:build slow

package fencemysql_test

import (
	"testing"

	"github.com/highwater/highwater/test/internal/mytest"
)

func TestOutcomesAroundADeadlockWithABinaryLog(t *testing.T) {
	checkDeadlockBodies(t, mytest.Start(t, "--log-bin"))
}
