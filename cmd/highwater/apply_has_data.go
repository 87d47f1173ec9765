package main

import (
	"fmt"
	"io"

	"github.com/highwater/highwater/cluster"
)

// hasData is what apply asks the binary on a machine, which knows the layout of its own release. Later releases of
// apply depend on its name and output.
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
