package lease

import (
	"slices"
	"strings"
)

const (
	// MaxCaller is the length limit of an API key's name, in bytes.
	MaxCaller = 256
	// MaxOperateOn is the maximum length of Caller.OperateOn.
	MaxOperateOn = 64
	// MaxQuota is the largest value in a Quota.
	MaxQuota = 1_000_000_000
)

// Caller identifies the sender of a request. The server sets it from the API key; clients leave it zero.
type Caller struct {
	// Name is the API key's name, up to MaxCaller bytes; empty without API keys.
	Name string
	// Operate permits acting on any lease or session. Without API keys, every caller has it.
	Operate bool
	// OperateOn permits acting on a lease if each of its resources matches one of these prefixes; see [Covers]. It is
	// empty if Operate is set.
	OperateOn []string
	// Quota limits the state that belongs to Name.
	Quota Quota
}

// Quota limits what one API key may have at a time. Each field is at most MaxQuota; zero means unlimited.
type Quota struct {
	Leases    int // resources held
	Sessions  int
	Waiters   int
	Sequences int // sequences created with the key and not deleted
}

// Owns reports whether the caller may act on an object created with the named API key. An object created
// without a key belongs to every caller.
func (c Caller) Owns(owner string) bool { return c.Operate || c.Name == owner || owner == "" }

// OwnsLease reports whether the caller may act on a lease that the API key owner has acquired on resources. It may if
// [Caller.Owns] says so, or if OperateOn covers each of the resources.
func (c Caller) OwnsLease(owner string, resources []string) bool {
	return c.Owns(owner) || !slices.ContainsFunc(resources, func(name string) bool {
		return !slices.ContainsFunc(c.OperateOn, func(prefix string) bool { return Covers(prefix, name) })
	})
}

// Covers reports whether a permission for prefix applies to name: prefix is "*", equals name, or ends in "/"
// and starts name.
func Covers(prefix, name string) bool {
	return prefix == "*" || prefix == name || strings.HasSuffix(prefix, "/") && strings.HasPrefix(name, prefix)
}
