package main

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/shell"
)

type initCommand struct {
	printFlags
	Nodes []string `arg:"" name:"node" sep:"none" help:"ID=HOST or ID=HOST:PORT. HOST is a name or an IP address. PORT is the API's, 8400 by default, and the cluster port is the next one."`
	Dir   string   `default:"cluster" env:"-" help:"Directory of the generated files. Default: ${default}."`
	Name  []string `env:"-" placeholder:"NAME" help:"The cluster's DNS name, to add to every certificate. Repeatable."`
}

// Help is shown by kong.
func (*initCommand) Help() string {
	return `Writes a CA, API keys, a directory to copy to each node, and operator.env for your shell. To add a node, run it again
with the same --dir. It never changes an existing file.

  highwater init --dir cluster n1=10.0.0.1 n2=10.0.0.2 n3=node3.example`
}

func (c *initCommand) Run(out *streams) (err error) {
	nodes, names := make([]setup.Node, len(c.Nodes)), make([]string, len(c.Name))
	for i, text := range c.Nodes {
		if nodes[i], err = setup.ParseNode(text); err != nil {
			return err
		}
	}
	for i, text := range c.Name {
		if names[i], err = setup.ParseHost("--name", text); err != nil {
			return err
		}
	}
	done, err := setup.Write(c.Dir, nodes, names)
	if err != nil {
		return err
	}
	for _, name := range done.NewNames {
		out.note("warning: the earlier nodes' certificates lack %s; issue them again with highwater cert node", name)
	}
	return out.print(done, func(w io.Writer) {
		for _, id := range done.Unchanged {
			fmt.Fprintf(w, "%s already has a directory, which is unchanged.\n", id)
		}
		if len(done.Written) > 0 {
			c.printNextSteps(w, done)
		}
	})
}

func (c *initCommand) printNextSteps(w io.Writer, done setup.Result) {
	var dirs, urls, copies, starts, inPlace []string
	for _, n := range done.Written {
		dirs, urls = append(dirs, n.Dir), append(urls, n.URL())
		if n.InPlace {
			inPlace = append(inPlace, fmt.Sprintf("(set -a; . %s; exec highwater serve) 2> %s &",
				shellPath(n.Dir, setup.SettingsFile), shellPath(n.Dir, "log")))
			continue
		}
		host := n.Host
		if strings.Contains(host, ":") {
			host = "[" + host + "]"
		}
		copies = append(copies, fmt.Sprintf("scp -p %s/* %s", shellPath(n.Dir), shell.Quote("root@"+host+":"+setup.InstallDir+"/")))
		starts = append(starts, fmt.Sprintf("ssh root@%s 'chown -R highwater %s && systemctl enable --now highwater'",
			n.Host, setup.InstallDir))
	}
	step := func(title string, commands ...string) {
		if len(commands) > 0 {
			fmt.Fprintf(w, "\n%s\n  %s\n", title, strings.Join(commands, "\n  "))
		}
	}
	fmt.Fprintf(w, "Wrote %s.\n", strings.Join(dirs, ", "))
	if done.NewCluster {
		fmt.Fprintf(w, "Keep the directory %s safe, and off the nodes: it has the CA's key and your API key.\n", c.Dir)
	} else {
		fmt.Fprintf(w, "The auth file is a copy of %s. If the running nodes' auth file has changed since, "+
			"first copy theirs into %s.\n", done.AuthFile, strings.Join(dirs, ", "))
	}
	step("Copy each node's files to its machine:", copies...)
	step("Start each node:", starts...)
	step("Nodes that share a machine run from their directories, so do not move those. Start each:", inPlace...)
	step("To check the cluster:", ". "+shellPath(done.OperatorFile), "highwater health --cluster --wait 1m")
	if !done.NewCluster {
		fmt.Fprintf(w, "\nThen add %s to the endpoints in %s and of your clients.\n", strings.Join(urls, ","), done.OperatorFile)
		fmt.Fprintln(w, "Add it to HIGHWATER_JOIN on the other nodes too, so that they find the cluster if they lose their disks.")
	}
}

// shellPath returns a path that a shell neither searches for nor passes on as an option or a remote file.
func shellPath(parts ...string) string {
	path := filepath.Join(parts...)
	if !filepath.IsAbs(path) {
		path = "./" + path
	}
	return shell.Quote(filepath.ToSlash(path))
}
