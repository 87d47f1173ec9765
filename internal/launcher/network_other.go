//go:build !linux

package launcher

import "errors"

// Network exists only on Linux.
type Network struct{}

// NewNetwork fails.
func NewNetwork(int) (*Network, error) {
	return nil, errors.New("network namespaces require Linux")
}

// IP returns no address.
func (*Network) IP(int) string { return "" }

func (*Network) inside(int, ...string) []string { return nil }

// Move, Cut, Lose, Double, Heal and Close do nothing.
func (*Network) Move(int) error     { return nil }
func (*Network) Cut(int, int) error { return nil }
func (*Network) Lose(int) error     { return nil }
func (*Network) Double(int) error   { return nil }
func (*Network) Heal() error        { return nil }
func (*Network) Close() error       { return nil }
