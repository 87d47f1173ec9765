package main

import (
	"errors"
	"fmt"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/test/bench/table"
)

type chart struct {
	File kong.FileContentFlag `arg:"" help:"Markdown file with a table headed 'Operations/s' or 'Failover, ms', or both."`
}

// Run is called by kong.
func (c *chart) Run() error {
	var sections []table.Section
	var missing error
	for _, s := range []struct{ title, caption string }{
		{rateTitle, "Operations per second: higher is better"},
		{failoverTitle, "Milliseconds without grants after the leader fails: lower is better"},
	} {
		t, err := table.Find(string(c.File), s.title)
		switch {
		case errors.Is(err, table.ErrNotFound):
			missing = errors.Join(missing, err)
		case err != nil:
			return err
		default:
			sections = append(sections, table.Section{Caption: s.caption, Table: t})
		}
	}
	if len(sections) == 0 {
		return missing
	}
	svg, err := table.Chart("Highwater", sections...)
	if err != nil {
		return err
	}
	_, err = fmt.Print(svg)
	return err
}
