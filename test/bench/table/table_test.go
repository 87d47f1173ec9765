package table

import (
	"encoding/xml"
	"reflect"
	"strings"
	"testing"
)

var example = Table{{"Rate", "Ours", "A & B", "Ratio"}, {"first", "2,000", "1,000", "2.00"}, {"<second>", "7", "–", ""}}

func TestFindReadsWhatStringWrites(t *testing.T) {
	other := Table{{"Other"}, {"row"}}.String()
	document := strings.ReplaceAll("Rate\n\n"+other+"\n"+example.String()+"\n"+other, "2,000", "**2,000**")
	if got, err := Find(document, "Rate"); err != nil || !reflect.DeepEqual(got, example) {
		t.Errorf("got %q, %v", got, err)
	}
	for document, want := range map[string]string{other: "no table", example.String() + "| short |": `row "short"`} {
		if _, err := Find(document, "Rate"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func barWidths(t *testing.T, svg string) (widths []int) {
	var chart struct {
		Bars []struct {
			Width int `xml:"width,attr"`
		} `xml:"g>rect"`
	}
	if err := xml.Unmarshal([]byte(svg), &chart); err != nil {
		t.Fatal(err)
	}
	for _, b := range chart.Bars {
		widths = append(widths, b.Width)
	}
	return widths
}

func TestChartScalesEachRow(t *testing.T) {
	svg, err := Chart("Ours", Section{"Rates & more", example}, Section{"Gaps", Table{{"", "Ours", "A"}, {"", "1", "10"}}})
	if err != nil {
		t.Fatal(err)
	}
	want := []int{barWidth, barWidth / 2, barWidth, barWidth / 10, barWidth}
	if got := barWidths(t, svg); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOnlyTheFirstHighlightedColumnIsProminent(t *testing.T) {
	header := Table{{"", "A", "Ours, real", "Ours, minimal"}}
	want := []bar{{"A", "1", "peer", 1}, {"Ours, real", "2", "first", 2}, {"Ours, minimal", "3", "ours", 3}}
	if got := header.bars([]string{"", "1", "2", "3"}, "Ours"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := header.bars([]string{"", "–", "–", "3"}, "Ours"); !reflect.DeepEqual(got, want[2:]) {
		t.Errorf("got %v, want %v", got, want[2:])
	}
}

func FuzzChart(f *testing.F) {
	f.Add(example.String())
	f.Fuzz(func(t *testing.T, document string) {
		found, err := Find(document, "Rate")
		if err != nil {
			return
		}
		if svg, err := Chart("Ours", Section{"Rates", found}); err == nil && len(barWidths(t, svg)) == 0 {
			t.Error("the chart has no bars")
		}
	})
}
