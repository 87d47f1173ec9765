package main

import (
	"fmt"
	"io"

	"github.com/highwater/highwater/cluster"
)

// hasData is the command with which apply asks a machine whether a node has data. The machine's binary knows the layout of
// its own release. Later releases of apply depend on the command's name and output.
type hasData struct {
	DataDir string `arg:"" help:"The node's data directory."`
}

func (h *hasData) Run(out *streams) error {
	found, err := cluster.HasData(h.DataDir)
	if err != nil {
		return err
	}
	return out.print(nil, func(w io.Writer) { fmt.Fprintln(w, found) })
}
