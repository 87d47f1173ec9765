package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/lease"
)

// restartCheckInterval is how often a running node checks that it could start again with its present files.
const restartCheckInterval = 5 * time.Second

// restartCheck detects changes to the node's files, such as its certificates, that would make the next start fail. A
// running node keeps using the contents that it has loaded, so it would otherwise look healthy until it restarts.
type restartCheck struct {
	config  *Config
	sources tlsSources
	logger  hclog.Logger
	problem atomic.Pointer[string] // nil if the last check passed
}

func (c *restartCheck) watch(ctx context.Context) {
	for {
		c.update()
		select {
		case <-time.After(restartCheckInterval):
		case <-ctx.Done():
			return
		}
	}
}

func (c *restartCheck) update() {
	err := c.check()
	if err == nil {
		c.problem.Store(nil)
		return
	}
	problem := err.Error()
	if bad, ok := errors.AsType[*lease.Error](err); ok && bad.Code == lease.CodeBadRequest {
		problem = strings.TrimPrefix(bad.Field+": "+bad.Detail, ": ")
	}
	if previous := c.problem.Swap(&problem); previous == nil || *previous != problem {
		c.logger.Warn("this node would not work after a restart", "error", problem)
	}
}

// check returns why the node could not start again with its present settings and files, or nil. The error's text begins
// with the name of the setting at fault and a colon.
func (c *restartCheck) check() error {
	if err := c.config.Validate(); err != nil {
		return err
	}
	for _, source := range c.sources {
		if err := source.checkFiles(); err != nil {
			return fmt.Errorf("%s: %w", source.files.Flags[0], err)
		}
	}
	if path := c.config.AuditLog; path != "" && path != "-" {
		if err := checkAuditFile(path); err != nil {
			return fmt.Errorf("--audit-log: %w", err)
		}
	}
	return nil
}

// checkAuditFile fails if the audit log cannot be written. It creates nothing, so that it cannot race with log
// rotation.
func checkAuditFile(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND, 0)
	if err == nil {
		return f.Close()
	}
	if errors.Is(err, os.ErrNotExist) {
		err = durable.CheckWritable(filepath.Dir(path))
	}
	return err
}

// warnings reports a problem that would make a restart fail. It names only the setting, because every API key can read
// a node's status, and an error can quote a file.
func (c *restartCheck) warnings() []string {
	problem := c.problem.Load()
	if problem == nil {
		return nil
	}
	setting, _, _ := strings.Cut(*problem, ":")
	effect := ""
	if setting == "auth-file" {
		effect = ", so revoked keys may still work"
	}
	return []string{"do not restart it: its " + setting + " is unusable" + effect + ", see its log"}
}

func (c *restartCheck) addMetric(registry *prometheus.Registry) {
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highwater_restart_would_fail", Help: "1 if a file that the node reads at its start is now unusable.",
	}, func() float64 { return float64(len(c.warnings())) }))
}
