package supervisor

import "testing"

func FuzzProcessNameDoesNotAffectStat(f *testing.F) {
	for _, name := range []string{"sh", "", "a b", "x) Z 1 1 1 (", "\n\xff"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		parseStat(9, name) // must not panic
		got, ok := parseStat(9, "9 ("+name+") S 8 7 6 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 5\n")
		if want := (process{pid: 9, parent: 8, group: 7, session: 6, name: name}); !ok || got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestZombieWithThreadsStillRuns(t *testing.T) {
	for threads, exited := range map[string]bool{"1": true, "2": false} {
		got, ok := parseStat(9, "9 (job) Z 8 7 6 0 -1 0 0 0 0 0 0 0 0 0 20 0 "+threads+" 0 5\n")
		if !ok || got.exited != exited {
			t.Errorf("%s threads: %+v", threads, got)
		}
	}
}
