// Package daemon is the process of a long-running command. It buffers all output and handles signals, as
// docs/reference/serve.md describes.
package daemon

import (
	"context"
	"log"
	"os"
	"os/signal"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/logbuf"
)

// exitMargin is added to a command's own shutdown timeout, for steps that cannot be cancelled, such as a write to a
// stalled disk. After it, the process exits regardless.
const exitMargin = 5 * time.Second

// exitOverdue is the exit code of a process whose shutdown has taken longer than its timeout plus exitMargin.
const exitOverdue = 1

// Options say how a command is stopped.
type Options struct {
	// StopTimeout is how long the command's shutdown may take, unless the command calls [Process.SetStopTimeout].
	StopTimeout time.Duration
	// StopOnHangup makes SIGHUP stop a command that belongs to its terminal. Servers outlive their terminal, and receive
	// SIGHUP from log rotation.
	StopOnHangup bool
}

// Process is what a running command can use and configure.
type Process struct {
	Stdout, Stderr *logbuf.Writer

	mu          sync.Mutex
	logger      hclog.Logger
	stopTimeout time.Duration
}

// Run calls command, cancels its context at a signal, and returns the exit code.
func Run(options Options, command func(context.Context, *Process) int) int {
	signals := make(chan os.Signal, 8)
	signal.Ignore(outputSignals...)
	signal.Notify(signals, append(userSignals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)...)
	if !signal.Ignored(syscall.SIGHUP) { // keep ignoring SIGHUP under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}

	p := &Process{
		Stdout:      logbuf.New(os.Stdout, "stdout", nil),
		Stderr:      logbuf.New(os.Stderr, "stderr", nil),
		stopTimeout: options.StopTimeout,
	}
	p.ConfigureLog(hclog.LoggerOptions{})
	defer p.Stderr.Flush()
	defer p.Stdout.Flush()

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	exited := make(chan int, 1)
	go func() { exited <- command(ctx, p) }()

	var overdue <-chan time.Time
	for {
		select {
		case code := <-exited:
			return code
		case <-overdue:
			logger, _ := p.settings()
			logger.Error("shutdown timed out; exiting")
			return exitOverdue
		case sig := <-signals:
			logger, timeout := p.settings()
			if sig == syscall.SIGQUIT {
				logger.Error("received SIGQUIT", "goroutines", goroutineStacks())
			}
			switch {
			case !options.stopsOn(sig):
				logger.Info("ignoring a signal", "signal", sig.String())
			case ctx.Err() == nil:
				stop()
				overdue = time.After(timeout + exitMargin)
			case sig != syscall.SIGHUP: // a second SIGHUP forces no exit, because a closing terminal can send two
				logger.Error("received a second signal; exiting immediately", "signal", sig.String())
				return 128 + int(sig.(syscall.Signal))
			}
		}
	}
}

// stopsOn reports whether sig requests a shutdown.
func (o Options) stopsOn(sig os.Signal) bool {
	if sig == syscall.SIGHUP {
		return o.StopOnHangup
	}
	return !slices.Contains(userSignals, sig)
}

func (p *Process) settings() (logger hclog.Logger, stopTimeout time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.logger, p.stopTimeout
}

// SetStopTimeout declares how long the command's shutdown may take.
func (p *Process) SetStopTimeout(timeout time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopTimeout = timeout
}

// ConfigureLog sets the name, level and format of what the process logs outside its command: signals, dropped lines,
// and messages of libraries that use a global logger.
func (p *Process) ConfigureLog(options hclog.LoggerOptions) {
	options.Output = p.Stderr.Direct()
	p.Stderr.SetLogger(hclog.New(&options))

	options.Output = p.Stderr
	logger := hclog.New(&options)
	p.Stdout.SetLogger(logger)
	hclog.SetDefault(logger)
	log.SetFlags(0)
	log.SetOutput(logger.StandardWriter(&hclog.StandardLoggerOptions{InferLevels: true})) // also used by log/slog

	p.mu.Lock()
	defer p.mu.Unlock()
	p.logger = logger
}

// goroutineStacks returns the stacks of all goroutines. It groups identical stacks, which keeps the text small with
// thousands of connections.
func goroutineStacks() string {
	var text strings.Builder
	pprof.Lookup("goroutine").WriteTo(&text, 1)
	return text.String()
}
