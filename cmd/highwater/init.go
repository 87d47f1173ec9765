package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/shell"
	"github.com/highwater/highwater/lease"
)

type initCommand struct {
	printFlags
	Nodes []string `arg:"" optional:"" name:"node" sep:"none" help:"ID=HOST or ID=HOST:PORT. HOST is a name or an IP address. PORT is the API's, 8400 by default, and the cluster port is the next one."`
	Dir   string   `default:"cluster" env:"-" help:"Directory of the generated files, which for a new cluster must be new or empty. Default: ${default}."`
	Name  []string `env:"-" placeholder:"NAME" help:"The cluster's DNS name, to add to every certificate. Repeatable."`

	Update bool     `env:"-" help:"Bring every node's directory and operator.env up to date. ID=HOST adds a node, or changes its address."`
	Renew  bool     `env:"-" help:"With --update: issue new certificates, which keep their names."`
	Forget []string `env:"-" placeholder:"ID" help:"With --update: drop a node that was removed from the cluster. Repeatable."`
	Yes    bool     `env:"-" help:"With --update: if no node responds, do not ask before forgetting a node or changing its address. If the cluster still runs, that change can let a second cluster form."`
}

// Help is shown by kong.
func (*initCommand) Help() string {
	return `Writes a CA, API keys, a directory to copy to each node, and operator.env for your shell. Then run highwater apply, which
starts the nodes, and brings them every later change that you make in --dir.

If you copy the files with your own tooling, run this command with --update after each change. Without that flag, it
changes no existing file. An update asks the running nodes, and warns if their API keys or members differ from the
directory's. It also works offline.

  highwater init --dir cluster n1=10.0.0.1 n2=10.0.0.2 n3=node3.example
  highwater init --dir cluster --update                after a change to cluster/keys
  highwater init --dir cluster --update n4=10.0.0.4`
}

func (c *initCommand) Validate() error {
	switch {
	case c.Update:
		return nil
	case c.Renew || c.Yes || len(c.Forget) > 0:
		return lease.BadRequest("--update", "is required with --renew, --forget and --yes")
	case len(c.Nodes) == 0:
		return lease.BadRequest("node", "give at least one ID=HOST, such as n1=10.0.0.1, or --update")
	}
	return nil
}

// parseNodes reads the ID=HOST arguments and the values of --name.
func parseNodes(arguments, flags []string) (nodes []setup.Node, names []string, err error) {
	nodes, names = make([]setup.Node, len(arguments)), make([]string, len(flags))
	for i, text := range arguments {
		if nodes[i], err = setup.ParseNode(text); err != nil {
			return nil, nil, err
		}
	}
	for i, text := range flags {
		if names[i], err = setup.ParseHost("--name", text); err != nil {
			return nil, nil, err
		}
	}
	return nodes, names, nil
}

func (c *initCommand) Run(ctx context.Context, out *streams) error {
	nodes, names, err := parseNodes(c.Nodes, c.Name)
	if err != nil {
		return err
	}
	if c.Update {
		return c.update(ctx, out, setup.Request{Nodes: nodes, Names: names, Forget: c.Forget, Renew: c.Renew})
	}
	done, err := setup.Write(c.Dir, nodes, names)
	if err != nil {
		return err
	}
	for _, warning := range done.Warnings {
		out.note("warning: %s", warning)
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
	var dirs []string
	for _, n := range done.Written {
		dirs = append(dirs, n.Dir)
	}
	fmt.Fprintf(w, "Wrote %s.\n", strings.Join(dirs, ", "))
	if done.NewCluster {
		fmt.Fprintf(w, "Keep the directory %s safe, and off the nodes: it has the CA's key and your API key.\n", c.Dir)
	} else {
		fmt.Fprintf(w, "The auth file is a copy of %s. If the running nodes' auth file has changed since, "+
			"first copy theirs over it, and run this command with --update.\n", done.AuthFile)
	}
	if !slices.ContainsFunc(done.Written, func(n setup.Written) bool { return n.InPlace }) {
		flags := " --package FILE.deb"
		if done.NewCluster {
			flags = " --new-cluster" + flags
		}
		printStep(w, "Next, install and start the nodes:", "highwater apply --dir "+shellPath(c.Dir)+flags)
		fmt.Fprintln(w, "\nOr, with your own tooling, or without Debian and systemd, take the following steps.")
	}
	printStep(w, "Copy each node's files to its machine:", copyCommands(done.Written)...)
	printStart(w, done.Written)
	printCheck(w, done.OperatorFile)
	if done.NewCluster {
		fmt.Fprintf(w, "\nOnce it serves, run highwater init --dir %s --update, and copy again, so that lost disks form no second cluster.\n",
			shellPath(c.Dir))
	}
}

func printStep(w io.Writer, title string, commands ...string) {
	if len(commands) > 0 {
		fmt.Fprintf(w, "\n%s\n  %s\n", title, strings.Join(commands, "\n  "))
	}
}

// copyCommands returns the shell commands that copy each node's files to its machine. They are safe for a running node:
// they copy the files to a subdirectory, set their owner, and only then move them into place. The node therefore never
// finds an incomplete or unreadable file.
func copyCommands(nodes []setup.Written) (commands []string) {
	for _, n := range nodes {
		if n.InPlace {
			continue
		}
		host := n.Host
		if strings.Contains(host, ":") {
			host = "[" + host + "]"
		}
		install := fmt.Sprintf("cd %s && chown -R highwater . && mv ./%s/* . && rm -r ./%[2]s", setup.InstallDir, n.ID)
		commands = append(commands, fmt.Sprintf("scp -rp %s %s && ssh root@%s '%s'",
			shellPath(n.Dir), shell.Quote("root@"+host+":"+setup.InstallDir+"/"), n.Host, install))
	}
	return commands
}

func printStart(w io.Writer, nodes []setup.Written) {
	var services, inPlace []string
	for _, n := range nodes {
		if n.InPlace {
			inPlace = append(inPlace, fmt.Sprintf("(set -a; . %s; exec highwater serve) 2> %s &",
				shellPath(n.Dir, setup.SettingsFile), shellPath(n.Dir, "log")))
		} else {
			services = append(services, fmt.Sprintf("ssh root@%s systemctl enable --now highwater", n.Host))
		}
	}
	printStep(w, "Start each new node:", services...)
	printStep(w, "Nodes that share a machine run from their directories, so do not move those. Start each:", inPlace...)
}

func printCheck(w io.Writer, operatorFile string) {
	printStep(w, "To check the cluster:", ". "+shellPath(operatorFile), "highwater health --cluster --wait 1m")
}

// shellPath returns a quoted path for a shell command. A relative path begins with "./", so that it is neither searched
// for in PATH nor taken for an option or a remote file.
func shellPath(parts ...string) string {
	path := filepath.Join(parts...)
	if !filepath.IsAbs(path) {
		path = "./" + path
	}
	return shell.Quote(filepath.ToSlash(path))
}
