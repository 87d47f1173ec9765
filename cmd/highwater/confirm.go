package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

// tokensAndSequences names, in warnings, the numbers that grow when the floor is raised.
const tokensAndSequences = "tokens, and sequences without an explicit start,"

// mayOverflow reports whether raising a token or sequence value from "from" to "to" could overflow a database column that
// was wide enough before. That is so if the jump reaches a 32-bit limit or recovery.LargeToken.
func mayOverflow(from, to lease.Token) bool {
	crosses := func(limit lease.Token) bool { return from < limit && to >= limit }
	return crosses(math.MaxInt32) || crosses(math.MaxUint32) || crosses(recovery.LargeToken)
}

// warnOfGrowth prints a warning if an action raises a counter so far that it could overflow a column (see mayOverflow). It
// reports whether it has warned.
func warnOfGrowth(out *streams, action, what string, from, to lease.Token) bool {
	if !mayOverflow(from, to) {
		return false
	}
	warn(out, fmt.Sprintf("%s permanently makes %s %d digits long\n"+
		"hint: widen every column that stores them to 64 bits", action, what, len(to.String())))
	return true
}

// warn prints a warning that may precede a request for confirmation.
func warn(out *streams, text string) {
	if !out.JSON || isTerminal(out.Err) { // with --json, a program reading stderr expects only JSON
		fmt.Fprintln(out.Err, "warning:", printable.Text(text))
	}
}

// requireConsent asks for confirmation of a step that has the given risk, and returns an error unless the user agrees.
// Nobody can reply without a terminal, so a script needs --yes.
func requireConsent(ctx context.Context, out *streams, question, risk string) error {
	if !isTerminal(os.Stdin) || !isTerminal(out.Err) {
		return lease.BadRequest("--yes", "is required without a terminal, because %s; nothing was changed", risk)
	}
	if !agrees(ctx, out.Err, question) {
		return errors.New("nothing was changed")
	}
	return nil
}

// growthFlags is embedded by commands that ask for confirmation only before they raise a counter so far that it could
// overflow a column.
type growthFlags struct {
	Yes bool `help:"Do not ask before raising tokens or sequence values so far that they could overflow a column. Without a terminal, such a raise requires this flag."`
}

// confirmGrowth warns and asks for confirmation if an action raises a counter so far that it could overflow a column.
// The action cannot be undone, and a column that is too narrow can truncate two values to the same number.
func (f growthFlags) confirmGrowth(ctx context.Context, out *streams, action, what string, from, to lease.Token) error {
	if !warnOfGrowth(out, action, what, from, to) || f.Yes {
		return nil
	}
	return requireConsent(ctx, out, "Continue?", fmt.Sprintf("%s permanently makes %s larger", action, what))
}

// agrees asks a question, and reports whether the reply on stdin is yes. An interrupt counts as no.
func agrees(ctx context.Context, w io.Writer, question string) bool {
	fmt.Fprint(w, question, " [y/N] ")
	agreed := make(chan bool, 1)
	go func() {
		reply, err := bufio.NewReader(os.Stdin).ReadString('\n')
		reply = strings.ToLower(strings.TrimSpace(reply))
		agreed <- err == nil && (reply == "y" || reply == "yes")
	}()
	select {
	case yes := <-agreed:
		return yes
	case <-ctx.Done():
		fmt.Fprintln(w)
		return false
	}
}
