package main

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"io"
	"path/filepath"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/lease"
)

type key struct {
	New keyNew `cmd:"" help:"Print a line for --auth-file: for a new API key, or for the JWTs of an OpenID Connect issuer."`
}

type keyNew struct {
	printFlags
	Name  string   `required:"" help:"Name for lease ownership and the audit log, 1 to 256 bytes."`
	Right []string `required:"" sep:"none" placeholder:"VERB:PREFIX" help:"Permission, such as lease:invoices/. Repeatable. Verbs: read, lease, sequence, operate, admin."`

	Quota map[string]int `mapsep:"," placeholder:"KIND=N" help:"Limit leases, sessions, waiters or sequences."`

	AddTo string `env:"-" placeholder:"FILE" help:"Append the line to this auth file, such as cluster/keys, and print only the API key."`

	Issuer   string `placeholder:"URL" help:"Accept tokens (JWTs) of this OpenID Connect issuer, and generate no API key."`
	Subject  string `help:"With --issuer: subject of the JWTs, such as system:serviceaccount:billing:worker. It may end in *."`
	Audience string `help:"With --issuer: audience of the JWTs. Default: highwater."`
}

// identity returns the auth file's line that accepts an issuer's tokens, and whether the flags ask for such a line.
func (k *keyNew) identity() (_ auth.Line, ok bool) {
	return auth.Line{
		Name: k.Name, Issuer: k.Issuer, Subject: k.Subject, Audience: cmp.Or(k.Audience, auth.DefaultAudience),
		Rights: k.Right, Quota: k.Quota,
	}, k.Issuer != "" || k.Subject != "" || k.Audience != ""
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
	if line, ok := k.identity(); ok {
		if err := line.CheckIdentity("--"); err != nil {
			return err
		}
	}
	_, err := auth.ParseQuota("--quota", k.Quota)
	return err
}

// newKey is the JSON output of "key new".
type newKey struct {
	Key  string    `json:"key,omitempty"`
	Line auth.Line `json:"line"`
}

func (k *keyNew) Run(out *streams) error {
	if line, ok := k.identity(); ok {
		if line.Subject == "*" {
			out.note("warning: --subject * admits everyone who can get a token from this issuer")
		}
		if k.AddTo != "" {
			return k.add(out, newKey{Line: line})
		}
		return printIdentity(out, line)
	}
	secret, line, err := auth.New(k.Name, k.Right)
	if err != nil {
		return err
	}
	line.Quota = k.Quota
	if k.AddTo != "" {
		return k.add(out, newKey{secret, line})
	}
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

// add appends made.Line, an auth file's line, to the file that --add-to names. It prints the API key if there is one.
func (k *keyNew) add(out *streams, made newKey) error {
	if err := setup.AddKey(k.AddTo, made.Line); err != nil {
		return fmt.Errorf("--add-to: %w", err)
	}
	out.note("Added a line for %s to %s.", k.Name, k.AddTo)
	if dir := filepath.Dir(k.AddTo); setup.IsCluster(dir) {
		out.note("To give it to the nodes, run: highwater init --dir %s --update", shellPath(dir))
	}
	return out.print(made, func(w io.Writer) {
		if made.Key != "" {
			out.note("API key for %s (shown only once):", k.Name)
			fmt.Fprintln(w, made.Key)
		}
	})
}

// printIdentity prints the line that accepts an issuer's tokens. Only that line goes to stdout, so that the output can
// be appended to the auth file.
func printIdentity(out *streams, line auth.Line) error {
	text, err := json.Marshal(line, json.Deterministic(true))
	if err != nil {
		return err
	}
	out.note("Add this line to --auth-file on every node:")
	out.note("")
	return out.print(newKey{Line: line}, func(w io.Writer) { fmt.Fprintf(w, "%s\n", text) })
}
