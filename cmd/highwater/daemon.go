package main

import (
	"context"
	"io"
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
	"github.com/highwater/highwater/internal/platform"
)

// daemonCommands run until they are stopped.
var daemonCommands = []string{"serve", "dev", "fence proxy"}

// exitMargin is added to a command's own shutdown timeout, for steps that cannot be cancelled, such as a write to a
// stalled disk. After it, the process exits regardless.
const exitMargin = 5 * time.Second

// daemon is the process of a long-running command. It buffers all output and handles signals, as
// docs/reference/serve.md describes.
type daemon struct {
	command        string
	stdout, stderr *logbuf.Writer

	mu          sync.Mutex
	logger      hclog.Logger
	stopTimeout time.Duration
}

// daemonCommand returns the command that args select, if it is one of daemonCommands and will run.
func daemonCommand(args []string) (name string, ok bool) {
	onlyPrints := func(arg string) bool { return arg == "--help" || arg == "-h" || arg == "--version" }
	if !platform.Unix || slices.ContainsFunc(args, onlyPrints) {
		return "", false
	}
	return selectedCommand(args, daemonCommands)
}

// runDaemon executes a long-running command and returns the exit code.
func runDaemon(command string, args []string) int {
	signals := make(chan os.Signal, 8)
	signal.Ignore(outputSignals...)
	signal.Notify(signals, append(userSignals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)...)
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}

	d := &daemon{
		command:     command,
		stdout:      logbuf.New(os.Stdout, "stdout", nil),
		stderr:      logbuf.New(os.Stderr, "stderr", nil),
		stopTimeout: stopTimeout,
	}
	d.configureLog(hclog.LoggerOptions{})
	defer d.stderr.Flush()
	defer d.stdout.Flush()

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	exited := make(chan int, 1)
	go func() { exited <- execute(ctx, args, &streams{Out: d.stdout, Err: d.stderr, daemon: d}) }()

	var overdue <-chan time.Time
	for {
		select {
		case code := <-exited:
			return code
		case <-overdue:
			logger, _ := d.settings()
			logger.Error("shutdown timed out; exiting")
			return exitFailed
		case sig := <-signals:
			logger, timeout := d.settings()
			if sig == syscall.SIGQUIT {
				logger.Error("received SIGQUIT", "goroutines", goroutineStacks())
			}
			switch {
			case !d.stopsOn(sig):
				logger.Info("ignoring a signal", "signal", sig.String())
			case ctx.Err() == nil:
				stop()
				overdue = time.After(timeout + exitMargin)
			case sig != syscall.SIGHUP: // a closing terminal can send it twice
				logger.Error("received a second signal; exiting immediately", "signal", sig.String())
				return 128 + int(sig.(syscall.Signal))
			}
		}
	}
}

// stopsOn reports whether sig requests a shutdown. Servers outlive their terminal, and receive SIGHUP from log
// rotation. A development cluster belongs to its terminal.
func (d *daemon) stopsOn(sig os.Signal) bool {
	if sig == syscall.SIGHUP {
		return d.command == "dev"
	}
	return !slices.Contains(userSignals, sig)
}

func (d *daemon) settings() (logger hclog.Logger, stopTimeout time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logger, d.stopTimeout
}

// configureLog sets the name, level and format of what the process logs outside its command: signals, dropped lines,
// and messages of libraries that use a global logger.
func (d *daemon) configureLog(options hclog.LoggerOptions) {
	options.Output = d.stderr.Direct()
	d.stderr.SetLogger(hclog.New(&options))

	options.Output = d.stderr
	logger := hclog.New(&options)
	d.stdout.SetLogger(logger)
	hclog.SetDefault(logger)
	log.SetFlags(0)
	log.SetOutput(logger.StandardWriter(&hclog.StandardLoggerOptions{InferLevels: true})) // also used by log/slog

	d.mu.Lock()
	defer d.mu.Unlock()
	d.logger = logger
}

// goroutineStacks groups identical stacks, which keeps the text small with thousands of connections.
func goroutineStacks() string {
	var text strings.Builder
	pprof.Lookup("goroutine").WriteTo(&text, 1)
	return text.String()
}

// newLogger returns the logger of a long-running command, and applies its options to the whole process.
func (s *streams) newLogger(name, level, format string) hclog.Logger {
	options := hclog.LoggerOptions{
		Name: name, Level: hclog.LevelFromString(level), JSONFormat: format == "json", Output: s.Err,
	}
	if s.daemon != nil {
		s.daemon.configureLog(options)
	}
	return hclog.New(&options)
}

// setStopTimeout declares how long the command's shutdown may take, if that is not stopTimeout.
func (s *streams) setStopTimeout(timeout time.Duration) {
	if d := s.daemon; d != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.stopTimeout = timeout
	}
}

// unbufferedErr returns stderr for the audit log, which has a buffer and a count of lost lines of its own.
func (s *streams) unbufferedErr() io.Writer {
	if s.daemon != nil {
		return s.daemon.stderr.Direct()
	}
	return s.Err
}
