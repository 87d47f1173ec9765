//go:build !linux

package launcher

import "errors"

// Disk exists only on Linux.
type Disk struct{ dir, below string }

// NewDisk fails.
func NewDisk(string) (*Disk, error) { return nil, errors.New("disk faults require Linux") }

// CutPower, Fill, Release, Freeze, Thaw and Close do nothing.
func (*Disk) CutPower() error  { return nil }
func (*Disk) Fill(int64) error { return nil }
func (*Disk) Release() error   { return nil }
func (*Disk) Freeze() error    { return nil }
func (*Disk) Thaw() error      { return nil }
func (*Disk) Close() error     { return nil }
