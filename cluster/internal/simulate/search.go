package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highwater/highwater/internal/platform"
)

// search hands seeds to workers, and counts the results.
type search struct {
	options
	command []string // the command line of a worker
	seeded  bool     // the worker has the seeded runtime
	out     io.Writer

	began time.Time

	mu                        sync.Mutex
	started, done, violations int
	cpu                       time.Duration // the CPU time of the completed runs
	reported                  time.Time
	excuses                   excuseCounts
}

// run searches until a limit is reached or ctx is done. The runs in progress are always completed.
func (s *search) run(ctx context.Context) error {
	scratch, err := os.MkdirTemp(scratchRoot(), "highwater-simulate-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	if !s.replay {
		fmt.Fprintf(s.out, "%d workers, first seed %d\n", s.workers, s.seed)
	}
	s.began, s.reported, s.excuses = time.Now(), time.Now(), excuseCounts{}
	workers, ctx := errgroup.WithContext(ctx)
	for i := range s.workers {
		workers.Go(func() error { return s.work(ctx, filepath.Join(scratch, fmt.Sprint(i))) })
	}
	err = workers.Wait()
	if s.replay {
		return err
	}
	s.excuses.print(s.out)
	fmt.Fprintf(s.out, "%v elapsed, %v of CPU time, %.0f runs a minute per core\n",
		time.Since(s.began).Round(time.Second/10), s.cpu.Round(time.Second/10), float64(s.done)/s.cpu.Minutes())
	fmt.Fprintf(s.out, "%d runs, %d violations\n", s.done, s.violations)
	return err
}

// scratchRoot returns /dev/shm, where fsync costs nothing, or "" for the default directory if /dev/shm has little free
// space, as in a container. A node needs free space to be ready.
func scratchRoot() string {
	if free, err := platform.FreeBytes("/dev/shm"); err == nil && free > 256<<20 {
		return "/dev/shm"
	}
	return ""
}

// work makes one run after another in dir.
func (s *search) work(ctx context.Context, dir string) error {
	for seed, ok := s.next(ctx); ok; seed, ok = s.next(ctx) {
		r, err := s.makeRun(seed, filepath.Join(dir, "first"))
		if err == nil && s.twice {
			err = s.runAgain(r, filepath.Join(dir, "second"))
		}
		if err == nil {
			err = s.count(r)
		}
		if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
			return err
		}
	}
	return nil
}

// runAgain repeats a run in dir, and fails it if the history or the nodes' log differs or is missing.
func (s *search) runAgain(first *result, dir string) error {
	second, err := s.makeRun(first.seed, dir)
	if err != nil {
		return err
	}
	first.cpu += second.cpu
	for _, name := range []string{"history.jsonl", "nodes.log"} {
		if _, err := os.Stat(filepath.Join(first.dir, name)); err != nil {
			first.cause = cmp.Or(first.cause, "replay: the run left no "+name+" to compare")
			return nil
		}
		if first.hash(name) != second.hash(name) {
			first.cause = cmp.Or(first.cause, "replay: a second run, kept in second/, has another "+name)
			return os.Rename(second.dir, filepath.Join(first.dir, "second"))
		}
	}
	return nil
}

// next returns the seed of the next run, or false if there is none.
func (s *search) next(ctx context.Context) (seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil || s.first && s.violations > 0 ||
		s.runs > 0 && s.started == s.runs || s.duration > 0 && time.Since(s.began) >= s.duration {
		return 0, false
	}
	seed = s.seed
	if !s.repeat {
		seed += uint64(s.started)
	}
	s.started++
	return seed, true
}

// count counts a completed run, reports it if it failed or was a replay, and prints the progress every minute.
func (s *search) count(r *result) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done++
	s.cpu += r.cpu
	s.excuses.add(r.output)
	if r.cause != "" {
		s.violations++
	}
	if r.cause != "" || s.replay {
		return s.report(r)
	}
	if time.Since(s.reported) >= time.Minute {
		s.reported = time.Now()
		fmt.Fprintf(s.out, "after %v: %d done, %d failed\n",
			time.Since(s.began).Round(time.Second), s.done, s.violations)
	}
	return nil
}

// report keeps the files of a run, and prints its result. The caller holds the lock.
func (s *search) report(r *result) (err error) {
	if s.keep == "" {
		s.keep, err = os.MkdirTemp("", "highwater-runs-")
	} else {
		err = os.MkdirAll(s.keep, 0o755)
	}
	if err != nil {
		return fmt.Errorf("-keep: %w", err)
	}
	dir, err := os.MkdirTemp(s.keep, fmt.Sprint(r.seed, "-"))
	if err != nil {
		return fmt.Errorf("-keep: %w", err)
	}
	if s.replay {
		fmt.Fprintf(s.out, "seed %d: %s\nsee %s\nhistory sha256 %s\n",
			r.seed, cmp.Or(r.cause, "no violation"), dir, r.hash("history.jsonl"))
		return r.save(dir)
	}
	fmt.Fprintf(s.out, "run %d, seed %d, after %v: %s\n\tsee %s\n",
		s.done, r.seed, time.Since(s.began).Round(time.Second/10), r.cause, dir)
	if s.seeded {
		command := fmt.Sprint("scripts/simulate -replay ", r.seed)
		if s.with != "" {
			command += " -with " + s.with
		}
		if s.without != "" {
			command += " -without " + s.without
		}
		fmt.Fprintf(s.out, "\t%s gives history sha256 %s\n", command, r.hash("history.jsonl"))
	}
	return r.save(dir)
}
