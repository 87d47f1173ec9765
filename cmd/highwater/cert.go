package main

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/lease"
)

// cert is a minimal certificate authority. Users who already have a CA can use their CA instead, to issue equivalent
// certificates; see the help of "cert node".
type cert struct {
	Init   certInit   `cmd:"" help:"Generate a CA: ca.crt and ca.key."`
	Node   certNode   `cmd:"" help:"Generate a node certificate: ID.crt and ID.key."`
	Client certClient `cmd:"" help:"Generate a client certificate: NAME.crt and NAME.key."`
}

type certFlags struct {
	printFlags
	Dir string `default:"certs" help:"Directory of the CA and the generated files. Default: ${default}."`
}

type certInit struct {
	certFlags
	Days int `default:"3650" help:"Validity in days. Default: ${default}."`
}

type certNode struct {
	certFlags
	ID   string   `name:"id" required:"" help:"The node's --node-id. Stored as the URI urn:highwater:node:ID, which peers require. A final * stands for any number, as in highwater-*."`
	Host []string `name:"host" required:"" help:"Host name or IP address of the node. Repeatable."`
	Days int      `default:"825" help:"Validity in days. Default: ${default}."`
}

// name returns the base name of the files: the ID without a final "*" or "-*".
func (c *certNode) name() string {
	if prefix, ok := strings.CutSuffix(c.ID, "*"); ok && prefix != "" {
		return strings.TrimSuffix(prefix, "-")
	}
	return c.ID
}

type certClient struct {
	certFlags
	Name string `required:"" help:"Client name, stored as the common name."`
	Days int    `default:"825" help:"Validity in days. Default: ${default}."`
}

func (c *certInit) Validate() error { return checkDays(c.Days) }

func (c *certNode) Validate() error {
	if c.ID == "" || len(c.Host) == 0 {
		return nil // a required flag is missing, which kong itself reports after it has called Validate
	}
	if err := cluster.CheckNodeID("--id", c.name()); err != nil {
		return err
	}
	for _, host := range c.Host {
		if net.ParseIP(host) == nil && !certs.IsHostname(host) {
			return lease.BadRequest("--host", "must be a host name or an IP address without a port, not %q", host)
		}
	}
	return checkDays(c.Days)
}

func (c *certClient) Validate() error {
	if c.Name == "" {
		return nil
	}
	if filepath.Base(c.Name) != c.Name || c.Name == "." || c.Name == "ca" {
		return lease.BadRequest("--name", "must be a file name other than ca, not %q", c.Name)
	}
	return cmp.Or(lease.CheckHolder("--name", c.Name), checkDays(c.Days))
}

func checkDays(days int) error { return checkRange("--days", days, 1, 36500) }

func (c *certInit) Run(out *streams) error {
	made, err := certs.NewCA(c.Dir, c.Days)
	if err != nil {
		return err
	}
	return printIssued(out, made)
}

func (c *certNode) Run(out *streams) error {
	return c.sign(out, certs.Node(c.ID, c.Host, c.Days), c.name())
}

func (c *certClient) Run(out *streams) error {
	return c.sign(out, certs.Client(c.Name, c.Days), c.Name)
}

func (c certFlags) sign(out *streams, template *x509.Certificate, name string) error {
	made, err := certs.Sign(c.Dir, name, template)
	if err != nil {
		return err
	}
	return printIssued(out, made)
}

func printIssued(out *streams, made certs.Issued) error {
	return out.print(made, func(w io.Writer) {
		fmt.Fprintf(w, "%s\n%s\nvalid until %s\n", made.Certificate, made.Key, made.NotAfter.Format(time.RFC3339))
	})
}
