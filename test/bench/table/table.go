// Package table writes Markdown tables, reads them back and draws them as charts.
package table

import (
	"errors"
	"fmt"
	"strings"
)

// Table is a header followed by rows of the same length.
type Table [][]string

// Add appends a row.
func (t *Table) Add(label string, cells ...string) {
	*t = append(*t, append([]string{label}, cells...))
}

// String formats the table as Markdown.
func (t Table) String() string {
	text := Row(t[0]...) + "|---" + strings.Repeat("|--:", len(t[0])-1) + "|\n"
	for _, row := range t[1:] {
		text += Row(row...)
	}
	return text
}

// Row formats one line of a table.
func Row(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// ErrNotFound is wrapped by the error of [Find] if the document lacks the table.
var ErrNotFound = errors.New("no table with rows")

// Find returns the first table of a Markdown document whose first cell is title.
func Find(document, title string) (Table, error) {
	var t Table
	for line := range strings.Lines(document) {
		line, isRow := strings.CutPrefix(strings.TrimSpace(line), "|")
		if t != nil && !isRow {
			break
		}
		cells := strings.Split(strings.TrimSuffix(line, "|"), "|")
		for i := range cells {
			cells[i] = strings.Trim(cells[i], " \t*`")
		}
		if t == nil && (!isRow || cells[0] != title) {
			continue
		}
		if t = append(t, cells); len(cells) != len(t[0]) {
			return nil, fmt.Errorf("row %q has %d cells; the header has %d", cells[0], len(cells), len(t[0]))
		}
	}
	if len(t) < 3 {
		return nil, fmt.Errorf("%w has the first heading %q", ErrNotFound, title)
	}
	return append(t[:1], t[2:]...), nil
}
