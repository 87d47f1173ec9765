package cluster

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// layers lists the prefixes of each layer's files, as the package comment does. All other files form the last layer.
var layers = []string{"call_", "base_", "view_", "safety_", "lead_", "route_", "member_", "op_", ""}

func layerOf(file string) int {
	return slices.IndexFunc(layers, func(prefix string) bool { return strings.HasPrefix(file, prefix) })
}

func TestLayersUseNoLaterLayer(t *testing.T) {
	dir, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range dir.GoFiles {
		file, err := parser.ParseFile(positions, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	// Loading the imports would take seconds. Without them, only uses through a value of an imported type are missed.
	info := types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, _ := (&types.Config{Error: func(error) {}}).Check("cluster", positions, files, &info)
	downward := 0
	for use, object := range info.Uses {
		if object.Pkg() != pkg {
			continue
		}
		from, to := positions.Position(use.Pos()), positions.Position(object.Pos()).Filename
		if use.Name == "Node" && strings.HasPrefix(from.Filename, "op_") {
			continue // the receiver
		}
		if from.Filename == "base_upcalls.go" {
			continue // the list of exceptions
		}
		if layerOf(from.Filename) < layerOf(to) {
			t.Errorf("%s uses %s from %s, which is in a later layer", from, use.Name, to)
		} else if layerOf(from.Filename) > layerOf(to) {
			downward++
		}
	}
	if downward == 0 {
		t.Error("no references between layers were resolved")
	}
}
