// Package claim adds explanations that only the writer can give to the errors of fenced SQL transactions.
//
// For example, it tracks the tokens that this process's open transactions have presented (their claims), to tell when a
// writer has timed out waiting for another transaction of its own lease. The guard cannot tell, because it does not see
// the other transaction's uncommitted mark.
package claim

import (
	"fmt"
	"sync"
)

// Token is a copy of fence.Token, because package fence imports this package.
type Token struct {
	Resource string
	Number   int64
	Holder   string
}

var (
	mu   sync.Mutex
	open = map[Token]int{} // this process's open transactions with each token
)

// Set records the tokens that a guard has admitted in one transaction. Its zero value is ready to use.
type Set struct{ tokens []Token }

// Present calls present, which presents t to the guard, and records t if that succeeds. After a failure, own reports
// whether another transaction of this process was open with t when the call began or ended.
func (s *Set) Present(t Token, present func() error) (own bool, err error) {
	own = add(t, 0) > 0
	if err := present(); err != nil {
		return own || add(t, 0) > 0, err
	}
	add(t, 1)
	s.tokens = append(s.tokens, t)
	return false, nil
}

// End forgets the tokens. Call it once the transaction has ended.
func (s *Set) End() {
	for _, t := range s.tokens {
		add(t, -1)
	}
	s.tokens = nil
}

// add adds delta to the number of this process's open transactions that have presented t, and returns the new number.
func add(t Token, delta int) int {
	mu.Lock()
	defer mu.Unlock()
	n := open[t] + delta
	if n == 0 {
		delete(open, t)
	} else {
		open[t] = n
	}
	return n
}

// Unsealed wraps cause with the advice to seal the lease first. cause is the driver's error when presenting a token has
// timed out behind another transaction of the same lease.
func Unsealed(cause error) error {
	return fmt.Errorf("seal the lease before you run its transactions in parallel: %w", cause)
}

// ReadOnly adds an explanation to cause, the driver's error for presenting a token in a read-only transaction.
func ReadOnly(cause error) error {
	return fmt.Errorf("a fenced transaction cannot be read-only or on a replica, because presenting a token locks its "+
		"mark; to only read, seal the lease and use an ordinary transaction on the primary: %w", cause)
}
