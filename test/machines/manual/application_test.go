package manual

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/clientenv"
	"github.com/highwater/highwater/lease"
)

// applicationFunctions start the application in a shell of newMachines, and wait for it. retried returns once it has
// tried every node again, and served once it has got more numbers of every kind.
//
// receipt is a second application, which starts its sequence above its own data as the manual teaches. It
// discards a value each time, as a failed transaction would.
const applicationFunctions = `
start_application() {
  touch issued
  HIGHWATER_API_KEY=$(head -n 1 application) application >> issued 2>&1 &
  served
}
two_more() { await "[ \$(grep -c '^$1' issued) -ge $(($(awk "/^$1/" issued | wc -l) + 2)) ]"; }
retried() { two_more round; }
served() { two_more token && two_more invoice-numbers && two_more order-ids && await receipt; }
receipt() {
  local -x HIGHWATER_API_KEY=$(head -n 1 application)
  local own known value
  own=$(awk '$1 == "receipts" {print $2}' issued | sort -n | tail -n 1)
  known=$(highwater sequence list receipts --json | sed -nE 's/.*"last":([0-9]+).*/\1/p')
  highwater sequence start receipts $(((own > known ? own : known) + 1)) --json 2>&1 | grep -E '"name"|sequence-exists' &&
    value=$(highwater next receipts) && echo "receipts $value" >> issued && highwater next receipts && [ "$value" -lt 1000 ]
}
`

// application is a command that asks each node in turn for a token and for values of two sequences, and prints them.
// It retries a request with the same idempotency key for as long as it takes.
func application() {
	trusted, err := clientenv.TLSFiles{CA: os.Getenv("HIGHWATER_TLS_CA")}.Load()
	if err != nil {
		log.Fatal(err)
	}
	var nodes []*client.Client
	for endpoint := range strings.SplitSeq(os.Getenv("HIGHWATER_ENDPOINTS"), ",") {
		c, err := client.New(client.Config{Endpoints: []string{endpoint}, APIKey: clientenv.APIKey(), TLS: trusted, OneAttempt: true})
		if err != nil {
			log.Fatal(err)
		}
		nodes = append(nodes, c)
	}
	keys := map[string]*lease.Key{"token": {}, "invoice-numbers": {}, "order-ids": {}}
	for end := time.Now().Add(15 * time.Minute); time.Now().Before(end); time.Sleep(400 * time.Millisecond) {
		var round sync.WaitGroup
		for kind, key := range keys {
			round.Go(func() {
				for _, c := range nodes {
					takeNumber(c, kind, key)
				}
			})
		}
		round.Wait()
		fmt.Println("round")
	}
}

// takeNumber makes one attempt, and clears key once its request is settled.
func takeNumber(c *client.Client, kind string, key *lease.Key) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	if key.Text == "" {
		key.Text = rand.Text()
	}
	var held client.Grant
	var values lease.Range
	var err error
	if kind == "token" {
		held, err = c.Acquire(ctx, lease.AcquireRequest{Resource: key.Text, Holder: "application", TTL: time.Hour, Key: *key})
	} else {
		values, err = c.Next(ctx, lease.NextRequest{Name: kind, Count: 1, Key: *key})
	}
	if err == nil {
		fmt.Println(kind, max(held.Token, values.First))
	}
	if held.Token != 0 {
		c.Release(ctx, lease.ReleaseRequest{Resource: held.Resource, Token: held.Token}) // a leftover blocks nobody
	}
	if err == nil || errors.Is(err, lease.ErrLeaseLost) || errors.Is(err, lease.ErrLeaseHeld) || // a rebuild has kept it, but not its key
		errors.Is(err, &lease.Error{Code: lease.CodeSequenceFrozen}) {
		key.Text = ""
	}
}

func (s *shell) checkNothingRepeats() {
	s.t.Helper()
	if repeated := s.run("grep -E '^[a-z-]+ [0-9]+$' issued | sort | uniq -d"); repeated != "" {
		s.t.Errorf("the application got these more than once:\n%s", repeated)
	}
}
