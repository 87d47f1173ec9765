package testkit

import (
	"errors"
	"testing"
	"time"
)

// Patience bounds the wait for any one event. Only a failing test waits this long, so it allows for a busy machine.
const Patience = 3 * time.Minute

// Eventually calls check until it returns nil. After [Patience], it ends the test with the last error. what names the
// event, for example "n2 to be ready".
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	Within(t, Patience, what, check)
}

// Until is [Eventually] for a condition that has no error to report.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Eventually(t, what, func() error {
		if !holds() {
			return errors.New("the condition never held")
		}
		return nil
	})
}

// Within is [Eventually] with another limit. In real time, use it only for an event that can outlast [Patience]. In the
// simulated time of package synctest, a short limit is a repeatable assertion.
func Within(t testing.TB, limit time.Duration, what string, check func() error) {
	t.Helper()
	// The pause grows with the wait, because some checks start a process.
	for start := time.Now(); ; time.Sleep(min(time.Millisecond+time.Since(start)/10, 100*time.Millisecond)) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(start) >= limit {
			t.Fatalf("waited %v for %s: %v", limit, what, err)
		}
	}
}
