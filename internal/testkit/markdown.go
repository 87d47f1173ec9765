package testkit

import (
	"slices"
	"strings"
	"testing"
)

// Block is a fenced code block of a Markdown page.
type Block struct {
	Heading string // the nearest heading above the block, without its number signs
	Text    string // the block's lines, without the indentation of the fence; each ends with a newline
	// Start and End delimit Text among the lines of the page, which are numbered from 0.
	Start, End int
}

// ParseBlocks returns the code blocks of a page that are in the given language.
func ParseBlocks(page, language string) (blocks []Block) {
	lines, heading := strings.Split(page, "\n"), ""
	for i := 0; i < len(lines); i++ {
		if strings.HasPrefix(lines[i], "#") {
			heading = strings.TrimLeft(lines[i], "# ")
		}
		indent, info, fenced := strings.Cut(lines[i], "```")
		if !fenced || strings.TrimSpace(indent) != "" {
			continue
		}
		var text strings.Builder
		start := i + 1
		for i++; i < len(lines) && strings.TrimSpace(lines[i]) != "```"; i++ {
			text.WriteString(strings.TrimPrefix(lines[i], indent) + "\n")
		}
		if info == language {
			blocks = append(blocks, Block{Heading: heading, Text: text.String(), Start: start, End: i})
		}
	}
	return blocks
}

// Blocks is [ParseBlocks] for the page at [Path]. It ends the test if there are none.
func Blocks(t testing.TB, page, language string) []Block {
	t.Helper()
	blocks := ParseBlocks(Read(t, page), language)
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s block", page, language)
	}
	return blocks
}

// BlockWith returns the text of the first of the page's [Blocks] that contains word.
func BlockWith(t testing.TB, page, language, word string) string {
	t.Helper()
	blocks := Blocks(t, page, language)
	i := slices.IndexFunc(blocks, func(b Block) bool { return strings.Contains(b.Text, word) })
	if i < 0 {
		t.Fatalf("%s has no %s block that contains %q", page, language, word)
	}
	return blocks[i].Text
}
