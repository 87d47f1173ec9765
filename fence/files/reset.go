//go:build unix

package files

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/resets"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/lease"
)

const resetsFile = "resets.json"

// Above returns the marks that are larger than limit, including the minimum mark. An unreadable mark is an error.
func (d *Dir) Above(limit lease.Token) (all []fence.NamedMark, err error) {
	g, err := d.guard()
	if err != nil {
		return nil, err
	}
	if g.Least > limit {
		all = append(all, fence.NamedMark{Token: g.Least})
	}
	err = d.eachMark(func(name string, m markRecord, err error) error {
		if lease.Token(m.Number) > limit && writer.FileName(m.Resource) == name {
			all = append(all, fence.NamedMark{Resource: m.Resource, Token: lease.Token(m.Number)})
		}
		return err
	})
	return all, err
}

// Reset records a reset and lowers its marks. It returns the marks that it lowered, even with an error. The error is
// fence.ErrBusy if a writer keeps a mark's lock for DefaultLockTimeout.
func (d *Dir) Reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	unlock, err := d.lock(ctx, guardLock)
	if err != nil {
		return nil, err
	}
	defer unlock()
	record := func(entry fence.ResetRecord) error {
		all, err := d.resets()
		if err != nil {
			return err
		}
		return putJSON(d.path, resetsFile, append(all, entry))
	}
	return resets.Run(r, resets.User(), record, func(m fence.NamedMark) (bool, error) {
		if m.Resource != "" {
			return d.lower(ctx, m, r.To)
		}
		g, err := d.guard()
		if err != nil || g.Least != m.Token {
			return false, err
		}
		// Check for lost marks now, and save the result. lostMarks compares the content's age with the age of
		// guardFile, so it could no longer see a loss after the file is rewritten below.
		if g.Lost, err = d.lostMarks(g); err != nil {
			return false, err
		}
		g.Least = r.To
		return true, putJSON(d.path, guardFile, g)
	})
}

func (d *Dir) lower(ctx context.Context, m fence.NamedMark, to lease.Token) (bool, error) {
	unlock, err := d.lock(ctx, writer.FileName(m.Resource))
	if err != nil {
		return false, fmt.Errorf("%s: %w", m.Resource, err)
	}
	defer unlock()
	if now, err := d.readMark(writer.FileName(m.Resource)); err != nil || now.Number != int64(m.Token) {
		return false, err
	}
	return true, d.setMark(m.Resource, fence.Mark{Number: int64(to)})
}

// resets returns the records of all resets of marks, oldest first.
func (d *Dir) resets() (all []fence.ResetRecord, err error) {
	err = getJSON(filepath.Join(d.path, resetsFile), &all)
	return all, ignoreMissing(err)
}
