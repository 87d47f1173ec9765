package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
)

func rates(values ...float64) (s series) {
	for _, v := range values {
		s = append(s, measurement{Sample: load.Sample{Rate: v}})
	}
	return s
}

func exampleGrid() grid {
	ours, a, b := &contender{name: "ours"}, &contender{reference: true}, &contender{reference: true}
	ours.cell("shared").runs[system.SharedAll] = rates(9000, 100, 600)
	a.cell("shared").runs[system.SharedLeader] = rates(100, 900, 100)
	a.cell("shared").runs[system.SharedFollower] = rates(200, 400)
	b.cell("shared").runs[system.SharedLeader] = rates(200)
	a.cell("own").fail(errors.ErrUnsupported)
	b.cell("own").runs[system.Spread] = rates(150)
	return grid{[]row{{id: "shared", label: "shared", sharing: "own"}}, []*contender{ours, a, b}}
}

func TestRatiosUseTheBestPeerAtItsBestPlacement(t *testing.T) {
	const want = "| shared | 2.00 |\n| shared, against a client per worker | 4.00 |\n"
	if got := exampleGrid().ratios("peers").String(); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s", got)
	}
}

func TestFailedPeerIsShownAndYieldsNoRatio(t *testing.T) {
	g, refused := exampleGrid(), errors.New("refused")
	g.contenders[1].cell("shared").fail(refused)
	if got := g.table("", func(series) string { return "1" }).String(); !strings.Contains(got, "| 1 | FAILED | 1 |") {
		t.Errorf("got\n%s", got)
	}
	if got := g.ratios("peers").String(); strings.Contains(got, "| shared |") {
		t.Errorf("got\n%s", got)
	}
	if err := g.failures(); !errors.Is(err, refused) {
		t.Errorf("got %v", err)
	}
}
