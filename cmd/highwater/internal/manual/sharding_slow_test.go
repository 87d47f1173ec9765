//go:build slow

package manual

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/fence"
)

func TestMovePrefixFailsWithoutTheFloor(t *testing.T) {
	s := newSharding(t)
	old := s.acquire(s.a)
	s.check(s.write(old))
	s.move(s.a, s.b, closeSource, drainSource, moveSequences, openTarget)
	if err := s.write(s.acquire(s.b)); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("the new holder's write: %v, want it fenced", err)
	}
	if err := s.write(old); err != nil {
		t.Errorf("the old holder's write: %v, want it accepted", err)
	}
}
