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
	a.cell("shared").runs[system.SharedFollower] = rates(200, 400, 300)
	b.cell("shared").runs[system.SharedLeader] = rates(200, 200, 200)
	a.cell("own").fail(errors.ErrUnsupported)
	b.cell("own").runs[system.Spread] = rates(150, 150, 150)
	return grid{[]row{{id: "shared", label: "shared", sharing: "own"}}, []*contender{ours, a, b}}
}

func TestRatiosUseTheBestPeerAtItsBestPlacement(t *testing.T) {
	const want = "| shared | 2.00 (0.25–45.00) |\n| shared, against a client per worker | 4.00 (0.67–60.00) |\n"
	if got := exampleGrid().ratios("peers").String(); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s", got)
	}
}

func TestDriftOfTheMachineDoesNotChangeARatio(t *testing.T) {
	g := grid{[]row{{id: "a", label: "a"}, {id: "b", label: "b"}, {id: "c", label: "c"}},
		[]*contender{{name: "ours"}, {name: "peer", reference: true}}}
	var order []string
	err := g.alternate(2, func(c *contender, r row) error {
		speed := float64(1 + len(order)/2) // changes after every two runs
		order = append(order, r.id+":"+c.name)
		if !c.reference {
			speed *= 1.5
		}
		runs := c.cell(r.id).runs
		runs[system.Spread] = append(runs[system.Spread], rates(speed)...)
		return nil
	})
	const wantOrder = "a:ours a:peer b:peer b:ours c:ours c:peer a:peer a:ours b:ours b:peer c:peer c:ours"
	if got := strings.Join(order, " "); err != nil || got != wantOrder {
		t.Errorf("alternate ran %s and returned %v, want %s", got, err, wantOrder)
	}
	if got := g.ratios("the peer").String(); strings.Count(got, "| 1.50 (1.50–1.50) |") != len(g.rows) {
		t.Errorf("got\n%swant a ratio of 1.50 in every row and repeat", got)
	}
}

func TestFiguresHaveTwoSignificantDigits(t *testing.T) {
	for value, want := range map[float64]string{0: "0", 0.456: "0.46", 7: "7.0", 9.96: "10", 574: "570", 11544: "12,000"} {
		if got := rounded(value); got != want {
			t.Errorf("rounded(%v) = %s, want %s", value, got, want)
		}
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
