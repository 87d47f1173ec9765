// Package task pauses and wakes a node's goroutines.
package task

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Sleep reports whether d passed before ctx ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Signal wakes one goroutine. Notifications never block, and pending ones are merged.
type Signal chan struct{}

// NewSignal returns a Signal without a pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the receiver now, or at its next receive.
func (s Signal) Notify() { Lock(s).TryLock() }

// Lock is a mutex whose waiters are served in order and can give up. It can be held while waiting for a disk or the
// network: a goroutine that waits for a sync.Mutex would stop simulated time. Its capacity must be 1.
type Lock chan struct{}

// Lock waits for the lock and takes it.
func (l Lock) Lock() { l <- struct{}{} }

// Unlock releases the lock.
func (l Lock) Unlock() { <-l }

// TryLock takes the lock if it is free.
func (l Lock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}

// Acquire is Lock, but returns false if ctx is done first.
func (l Lock) Acquire(ctx context.Context) bool {
	select {
	case l <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// Broadcast wakes all current listeners.
type Broadcast struct {
	mu   sync.Mutex
	next chan struct{} // nil without listeners
}

// Listen returns a channel that the next Notify closes.
func (b *Broadcast) Listen() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

// Notify wakes the listeners.
func (b *Broadcast) Notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}

// Value is a variable that goroutines can share without a lock. It is T's zero value until the first Store.
type Value[T any] struct{ p atomic.Pointer[T] }

// Store replaces the value.
func (v *Value[T]) Store(value T) { v.p.Store(&value) }

// Load returns the value.
func (v *Value[T]) Load() (value T) {
	if p := v.p.Load(); p != nil {
		value = *p
	}
	return value
}
