package server

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/logbuf"
)

// auditFile appends lines to a file. It supports log rotation: within a second after the file is moved, it creates a
// new file.
type auditFile struct {
	path string

	mu      sync.Mutex
	file    *os.File
	checked time.Time
	torn    bool // the file may end in a partial line, or is not open yet
}

// openAudit opens the file of --audit-log. The path "-" selects stderr, which also has the node's log.
//
// If the disk is full, openAudit only logs a warning. A full audit disk does not stop a running node, so it must not
// keep the node from restarting either.
func openAudit(path string, stderr io.Writer, logger hclog.Logger) (io.Writer, error) {
	if path == "-" {
		if buffer, ok := stderr.(*logbuf.Writer); ok {
			return buffer.Direct(), nil // bypass stderr's buffer: the audit log has its own, and counts its own lost lines
		}
		return stderr, nil
	}
	a := &auditFile{path: path, checked: time.Now(), torn: true}
	if err := a.open(); err != nil {
		noRoom := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
		if a.file == nil && !noRoom {
			return nil, fmt.Errorf("--audit-log: %w", err)
		}
		logger.Warn("cannot write the audit log; dropping its lines until that works again", "error", err)
	}
	return a, nil
}

// open opens the audit log's path, and makes it a.file. The new file replaces the old one even if open then returns an
// error, from failing to end a partial last line.
func (a *auditFile) open() error {
	file, err := os.OpenFile(a.path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	// If a full disk or a crash has left a partial line, end it, so that it does not corrupt the next line.
	last := []byte{'\n'}
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		_, _ = file.ReadAt(last, info.Size()-1)
	}
	if last[0] != '\n' {
		_, err = file.WriteString("\n")
	}
	if a.file != nil {
		a.file.Close()
	}
	a.file, a.torn = file, err != nil
	return err
}

// Write appends lines.
func (a *auditFile) Write(line []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.torn || time.Since(a.checked) > reloadAfter {
		a.checked = time.Now()
		if a.torn || a.moved() {
			if err := a.open(); err != nil {
				return 0, err
			}
		}
	}
	n, err := a.file.Write(line)
	a.torn = err != nil
	return n, err
}

// moved reports whether the path no longer leads to the open file.
func (a *auditFile) moved() bool {
	atPath, pathErr := os.Stat(a.path)
	open, err := a.file.Stat()
	return pathErr != nil || err != nil || !os.SameFile(open, atPath)
}
