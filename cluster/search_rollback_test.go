package cluster

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// faultRollback copies the data directories of some nodes, as volume snapshots would. A little later, those nodes crash
// and restart on the copies.
func (s *search) faultRollback(slot *slot) func() {
	names := append(s.peers(slot), slot.name)
	if s.dice.chance(0.25) {
		names = []string{slot.name}
	}
	awaitIdle()
	copies := map[string]string{}
	for _, name := range names {
		dir := s.config(name).DataDir
		original, _, _ := strings.Cut(dir, "~")
		copies[name] = fmt.Sprint(original, "~at", time.Since(simEpoch).Nanoseconds())
		if err := os.CopyFS(copies[name], os.DirFS(dir)); err != nil {
			s.Errorf("copy the directory of %s: %v", name, err)
		}
	}
	s.note("  copied %v", names)
	back := time.Now().Add(s.dice.between(100*time.Millisecond, 3*time.Second))
	restart := back.Add(s.dice.between(time.Millisecond, time.Second))
	s.repairs = append(s.repairs, repair{what: fmt.Sprint(names, " from the copies"), at: back, do: func() {
		s.rolledBack.CompareAndSwap(0, sinceEpoch())
		for _, name := range names {
			s.faultCrash(s.slot(name))
			s.config(name).DataDir = copies[name]
		}
	}}, repair{what: fmt.Sprint("rollback of ", names), at: restart, do: func() {
		for _, name := range names {
			s.slot(name).release()
		}
	}})
	return nil
}
