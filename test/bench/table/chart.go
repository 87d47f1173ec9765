package table

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The layout, in pixels. Each row of the table is a panel, and there are two panels abreast.
const (
	margin     = 16
	panelWidth = 420
	labelWidth = 160
	barWidth   = 190
	lineHeight = 19
)

// chartHead paints a background, because a page's theme can differ from the browser's.
const chartHead = `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img">
<title>%s</title>
<style>
text { font: 12px sans-serif; fill: #1f2328 }
.caption { font: bold 15px sans-serif }
.heading, text.first { font-weight: bold }
rect.first { fill: #2f81f7 }
rect.ours { fill: #2f81f7; opacity: 0.4 }
rect.peer { fill: #8b949e }
.page { fill: #fff }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .page { fill: #0d1117 } }
</style>
<rect class="page" width="100%%" height="100%%" rx="6"/>
`

// captionLine follows a rule, and takes the rule's y and length, and the caption's y and text.
const captionLine = `<path d="M16 %dh%d" stroke="#8b949e"/>
<text x="16" y="%d"><tspan class="caption">%s</tspan><tspan dx="12">Each panel has its own scale.</tspan></text>
`

// Section is a table to draw. Its caption gives the unit and says which direction is better.
type Section struct {
	Caption string
	Table   Table
}

type bar struct {
	label, text, class string
	value              float64
}

// Chart draws the cells that are whole numbers as an SVG bar chart. It highlights the columns whose heading
// starts with highlight, and the first of them most.
func Chart(highlight string, sections ...Section) (string, error) {
	var body strings.Builder
	var captions []string
	top := margin
	for _, s := range sections {
		fmt.Fprintf(&body, captionLine, top-4, 2*panelWidth-margin, top+lineHeight, escape(s.Caption))
		panels, height := s.Table.panels(top+5*lineHeight/2, highlight)
		if height == 0 {
			return "", fmt.Errorf("table %q has no whole numbers to draw", s.Table[0][0])
		}
		body.WriteString(panels)
		top, captions = top+2*lineHeight+height, append(captions, s.Caption)
	}
	head := fmt.Sprintf(chartHead, margin+2*panelWidth, top, escape(strings.Join(captions, ". ")))
	return head + body.String() + "</svg>\n", nil
}

// panels draws each row that has bars, from top downwards.
func (t Table) panels(top int, highlight string) (svg string, height int) {
	drawable := slices.DeleteFunc(slices.Clone(t[1:]), func(row []string) bool { return t.bars(row, highlight) == nil })
	for rows := range slices.Chunk(drawable, 2) {
		lines := 0
		for i, row := range rows {
			bars := t.bars(row, highlight)
			svg += fmt.Sprintf("<g transform=\"translate(%d %d)\">\n%s</g>\n",
				margin+i*panelWidth, top+height, panel(row[0], bars))
			lines = max(lines, len(bars))
		}
		height += (lines + 2) * lineHeight
	}
	return svg, height
}

func (t Table) bars(row []string, highlight string) (bars []bar) {
	next := "first"
	for i, cell := range row[1:] {
		label, class := t[0][i+1], "peer"
		if strings.HasPrefix(label, highlight) {
			class, next = next, "ours"
		}
		if value, err := strconv.ParseUint(strings.ReplaceAll(cell, ",", ""), 10, 64); err == nil {
			bars = append(bars, bar{label, cell, class, float64(value)})
		}
	}
	return bars
}

func panel(heading string, bars []bar) string {
	largest := 1.0
	for _, b := range bars {
		largest = max(largest, b.value)
	}
	svg := `<text class="heading">` + escape(heading) + "</text>\n"
	for i, b := range bars {
		y, width := (i+1)*lineHeight, b.value/largest*barWidth
		svg += fmt.Sprintf(`<text y="%d">%s</text>`, y, escape(b.label))
		svg += fmt.Sprintf(`<rect x="%d" y="%d" width="%.0f" height="14" class=%q/>`, labelWidth, y-11, width, b.class)
		svg += fmt.Sprintf(`<text x="%.0f" y="%d" class=%q>%s</text>`+"\n", labelWidth+width+5, y, b.class, b.text)
	}
	return svg
}

func escape(text string) string {
	var escaped strings.Builder
	_ = xml.EscapeText(&escaped, []byte(text))
	return escaped.String()
}
