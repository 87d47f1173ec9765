//go:build ignore

// Typecheck checks a package and all its dependencies for other platforms. It finds the type errors that a
// cross-compilation would, in a fraction of the time, because it generates no code.
//
//	go run scripts/typecheck.go ./cmd/highwater windows/amd64 darwin/arm64
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: typecheck PACKAGE OS/ARCH...")
	}
	for _, platform := range os.Args[2:] {
		goos, goarch, _ := strings.Cut(platform, "/")
		if err := check(os.Args[1], goos, goarch); err != nil {
			log.Fatalf("%s: %v", platform, err)
		}
	}
}

// listedPackage is an entry of go list, which prints a package after its dependencies.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string

	checked map[string]*types.Package
}

func (p listedPackage) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	return p.checked[cmp.Or(p.ImportMap[path], path)], nil
}

func check(pattern, goos, goarch string) error {
	list := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap", pattern)
	list.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0")
	list.Stderr = os.Stderr
	listing, err := list.Output()
	if err != nil {
		return err
	}
	var problems []error
	fset, checked := token.NewFileSet(), map[string]*types.Package{}
	for decoder := json.NewDecoder(bytes.NewReader(listing)); decoder.More(); {
		p := listedPackage{checked: checked}
		if err := decoder.Decode(&p); err != nil {
			return err
		}
		if p.ImportPath == "unsafe" {
			continue // package unsafe is built in, and its source file is only documentation
		}
		files := make([]*ast.File, len(p.GoFiles))
		for i, name := range p.GoFiles {
			files[i], err = parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
		}
		config := types.Config{
			Importer: p,
			Sizes:    types.SizesFor("gc", goarch),
			Error:    func(err error) { problems = append(problems, err) },
		}
		checked[p.ImportPath], _ = config.Check(p.ImportPath, fset, files, nil) // errors go to config.Error
	}
	return errors.Join(problems...)
}
