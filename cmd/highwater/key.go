package main

import (
	"fmt"
	"io"

	"github.com/go-json-experiment/json"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/lease"
)

type key struct {
	New keyNew `cmd:"" help:"Generate an API key and its line for --auth-file."`
}

type keyNew struct {
	printFlags
	Name  string   `required:"" help:"Name for lease ownership and the audit log, 1 to 256 bytes."`
	Right []string `required:"" sep:"none" placeholder:"VERB:PREFIX" help:"Permission, such as lease:invoices/. Repeatable. Verbs: read, lease, sequence, operate, admin."`

	Quota map[string]int `mapsep:"," placeholder:"KIND=N" help:"Limit leases, sessions, waiters or sequences."`
}

func (k *keyNew) Validate() error {
	if k.Name == "" || len(k.Right) == 0 {
		return nil // kong reports missing flags after Validate
	}
	if err := lease.CheckHolder("--name", k.Name); err != nil {
		return err
	}
	for _, r := range k.Right {
		if _, err := auth.ParseRight("--right", r); err != nil {
			return err
		}
	}
	_, err := auth.ParseQuota("--quota", k.Quota)
	return err
}

// newKey is the JSON output of "key new".
type newKey struct {
	Key  string    `json:"key"`
	Line auth.Line `json:"line"`
}

func (k *keyNew) Run(out *streams) error {
	secret, line, err := auth.New(k.Name, k.Right)
	if err != nil {
		return err
	}
	line.Quota = k.Quota
	text, err := json.Marshal(line, json.Deterministic(true))
	if err != nil {
		return err
	}
	out.note("API key for %s (shown only once):", k.Name)
	out.note("")
	return out.print(newKey{secret, line}, func(w io.Writer) {
		fmt.Fprintf(w, "%s\n\nAdd this line to --auth-file on every node:\n\n%s\n", secret, text)
	})
}
