package plant

import (
	"go/parser"
	"go/token"
	"testing"
)

func TestEveryBugFitsTheSource(t *testing.T) {
	for _, bugs := range []map[string][]Edit{Simulation, Chaos} {
		overlay := Overlay{}
		if err := overlay.Plant("../..", bugs); err != nil {
			t.Error(err)
		}
		for path, text := range overlay {
			if _, err := parser.ParseFile(token.NewFileSet(), path, text, 0); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestEditMustMatchExactlyOnce(t *testing.T) {
	for _, old := range []string{"func ", "func TestEditMustMatchExactlyOnce"} {
		if err := (Overlay{}).Edit(".", Edit{"*.go", old, ""}); err == nil {
			t.Errorf("%q was accepted", old)
		}
	}
}
