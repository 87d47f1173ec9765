package server

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/logbuf"
)

// auditFile appends lines to a file. It supports log rotation: within a second after the file is moved, it creates a
// new one.
type auditFile struct {
	path string

	mu      sync.Mutex
	file    *os.File
	checked time.Time
	torn    bool // the last write may have left a partial line
}

// openAudit opens the file of --audit-log. The path "-" selects stderr, which also has the node's log.
func openAudit(path string, stderr io.Writer) (io.Writer, error) {
	if path == "-" {
		if buffer, ok := stderr.(*logbuf.Writer); ok {
			return buffer.Direct(), nil // the audit log has a buffer and a count of lost lines of its own
		}
		return stderr, nil
	}
	a := &auditFile{path: path, checked: time.Now()}
	if err := a.open(); err != nil {
		return nil, fmt.Errorf("--audit-log: %w", err)
	}
	return a, nil
}

func (a *auditFile) open() error {
	file, err := os.OpenFile(a.path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	// A partial line, left by a full disk or a crash, must not corrupt the next one.
	last := []byte{'\n'}
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		_, _ = file.ReadAt(last, info.Size()-1)
	}
	if last[0] != '\n' {
		if _, err := file.WriteString("\n"); err != nil {
			file.Close()
			return err
		}
	}
	if a.file != nil {
		a.file.Close()
	}
	a.file = file
	return nil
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
