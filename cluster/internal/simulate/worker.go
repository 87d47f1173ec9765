package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/plant"
)

// stackTime is how long a hung worker has to print its stacks.
const stackTime = 10 * time.Second

// workerEnv overrides the caller's environment in the process that runs a simulation, so that the caller's settings
// cannot change a run. GOMAXPROCS=1 is also the fastest setting, because simulated time advances only when all
// goroutines are blocked. Garbage collection is off below GOMEMLIMIT, which only a run that is out of control reaches.
var workerEnv = []string{"GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=4GiB", "GODEBUG=", "GOTRACEBACK=all", "TMPDIR=."}

// result is a completed run.
type result struct {
	seed   uint64
	dir    string // the directory with the run's files
	cause  string // the first thing that went wrong; empty if the run passed
	output []byte
	cpu    time.Duration
}

var crashLine = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

// makeRun starts a worker in dir and waits for it. The worker writes its files to run/, and prints "passed SEED".
func (s *search) makeRun(seed uint64, dir string) (*result, error) {
	r := &result{seed: seed, dir: filepath.Join(dir, "run")}
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.hang)
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	cmd := exec.CommandContext(ctx, s.command[0], s.command[1:]...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), workerEnv...)
	cmd.Env = append(cmd.Env, fmt.Sprint(seedVariable, "=", seed), "HIGHWATER_FAULT="+s.with,
		plant.Variable+"="+s.without)
	// The worker gets its own process group, so that Ctrl-C does not kill it and look like a violation.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints all stacks
	cmd.WaitDelay = stackTime
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go watchMemory(ctx, cmd.Process.Pid, cmp.Or(s.memory, maxWorkerMemory), stop)
	if err := cmd.Wait(); cmd.ProcessState == nil {
		return nil, err
	}
	r.output = output.Bytes()
	if line, _, _ := strings.Cut(string(r.output), "\n"); strings.HasPrefix(line, "-with: ") {
		return nil, errors.New(line) // the worker validates -with, because only it knows the names of the faults
	}
	r.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	violations, _ := os.ReadFile(filepath.Join(r.dir, "violations.txt"))
	switch {
	case len(violations) > 0:
		r.cause, _, _ = strings.Cut(string(violations), "\n")
	case cmd.ProcessState.Success() && bytes.Contains(r.output, fmt.Appendln(nil, "passed", seed)):
	case errors.Is(context.Cause(ctx), errMemory):
		r.cause = context.Cause(ctx).Error()
	case ctx.Err() != nil:
		r.cause = "hang: the run did not end"
	case crashLine.Match(r.output):
		r.cause = string(crashLine.Find(r.output))
	default:
		r.cause = "the worker ended with " + cmd.ProcessState.String()
	}
	return r, nil
}

// hash returns the SHA-256 of one of the run's files. A run that failed before it began has only empty files.
func (r *result) hash(name string) string {
	data, _ := os.ReadFile(filepath.Join(r.dir, name))
	return fmt.Sprintf("%x", sha256.Sum256(data))
}

// save copies the run's files to dir.
func (r *result) save(dir string) error {
	if err := os.CopyFS(dir, os.DirFS(r.dir)); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "output.txt"), r.output, 0o644)
}
