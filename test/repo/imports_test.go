package repo

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

const module = "github.com/highwater/highwater/"

const (
	raftModule = "github.com/hashicorp/raft"
	muxModule  = "github.com/gorilla/mux"
)

// allowedImports lists, for each package, which of our packages it may import, and whether raft and mux. Other
// libraries are unrestricted. An unlisted package follows the rule of its listed ancestor, and must have one.
var allowedImports = map[string][]string{
	"lease":             {},
	"fsm":               {"lease", raftModule},
	"cluster":           {"lease", "fsm", raftModule},
	"httpapi":           {"lease", "httpapi/wire", muxModule},
	"httpapi/wire":      {"lease"},
	"client":            {"lease", "fence", "httpapi/wire"},
	"client/clienttest": {"lease", "client", "cluster", "httpapi", "httpapi/wire"},
	"internal":          {"lease"},
	"fence":             {"lease", "httpapi/wire", "client"},
	"chaos":             {"lease", "client", "fence"},
}

// These packages may import any other.
var free = []string{"cmd/highwater", "examples", "internal/testkit"}

// fsmTypes lists the parts of raft that the state machine may use: only those of the FSM interface.
var fsmTypes = []string{
	"FSM", "FSMSnapshot", "SnapshotSink", "Log", "LogType", "LogCommand", "LogNoop", "LogConfiguration",
}

type listedPackage struct {
	ImportPath, Dir  string
	Imports, GoFiles []string
}

// This test enforces allowedImports.
func TestImportsFollowTheAllowedList(t *testing.T) {
	for _, p := range packages(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		if slices.ContainsFunc(free, func(dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }) {
			continue
		}
		own := listedAncestor(name)
		allowed, listed := allowedImports[own]
		if !listed {
			t.Errorf("package %s is not in allowedImports: list what it may import", name)
			continue
		}
		allowed = append([]string{own, "internal"}, allowed...)
		for _, imported := range p.Imports {
			if other, ok := governed(imported); ok && !slices.Contains(allowed, other) {
				t.Errorf("package %s must not import %s; it may import %q", name, imported, allowed)
			}
		}
	}
}

// listedAncestor returns the listed package that is name or above it, or name if there is none.
func listedAncestor(name string) string {
	for at := name; at != "."; at = path.Dir(at) {
		if _, listed := allowedImports[at]; listed {
			return at
		}
	}
	return name
}

// governed returns an import path in the form of allowedImports, if a rule applies to it.
func governed(imported string) (string, bool) {
	if ours, ok := strings.CutPrefix(imported, module); ok {
		return listedAncestor(ours), true
	}
	for _, m := range []string{raftModule, muxModule} {
		// raft-boltdb and raft-wal count as raft.
		if imported == m || strings.HasPrefix(imported, m+"/") || strings.HasPrefix(imported, m+"-") {
			return m, true
		}
	}
	return "", false
}

// Code whose results must be equal on every replica reads no clock or randomness, does no I/O and starts no goroutines.
func TestReplicatedCodeIsDeterministic(t *testing.T) {
	for _, p := range packages(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		if name != "lease" && name != "fsm" {
			continue
		}
		for _, file := range p.GoFiles {
			fset := token.NewFileSet()
			parsed, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, 0)
			testkit.Must(t, err)
			for _, broken := range determinism(parsed) {
				t.Errorf("%s: %s", fset.Position(broken.at), broken.rule)
			}
		}
	}
}

type violation struct {
	at   token.Pos
	rule string
}

var (
	bannedImports = []string{
		"math/rand", "math/rand/v2", "crypto/rand", "hash/maphash", // randomness
		"os", "os/exec", "net", "net/http", "syscall", "log", "log/slog", // I/O
		"runtime", "unsafe",
	}
	bannedTime = []string{
		"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Local", "LoadLocation",
	}
)

func determinism(file *ast.File) (found []violation) {
	names := map[string]string{} // import paths by local name
	for _, imported := range file.Imports {
		to, _ := strconv.Unquote(imported.Path.Value)
		if slices.Contains(bannedImports, to) {
			found = append(found, violation{imported.Pos(), "must not import " + to})
		}
		name := path.Base(to)
		if imported.Name != nil {
			name = imported.Name.Name
		}
		if name == "." {
			found = append(found, violation{imported.Pos(), "must not import into its own scope"})
		}
		names[name] = to
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			found = append(found, violation{n.Pos(), "must not start a goroutine"})
		case *ast.SelectorExpr:
			of, ok := n.X.(*ast.Ident)
			if !ok {
				break
			}
			switch {
			case names[of.Name] == "time" && slices.Contains(bannedTime, n.Sel.Name):
				found = append(found, violation{n.Pos(), "must not use time." + n.Sel.Name})
			case names[of.Name] == raftModule && !slices.Contains(fsmTypes, n.Sel.Name):
				found = append(found, violation{n.Pos(), "must not use raft." + n.Sel.Name + ": only the FSM's types"})
			}
		}
		return true
	})
	return found
}

// The check above finds each kind of violation.
func TestDeterminismSeesViolations(t *testing.T) {
	for _, source := range []string{
		`package p; import "time"; var x = time.Now()`,
		`package p; import clock "time"; var now = clock.Now`,
		`package p; import "math/rand/v2"; var x = rand.Int()`,
		`package p; import _ "crypto/rand"`,
		`package p; import . "time"; var x = Now()`,
		`package p; func f() { go f() }`,
		`package p; import "github.com/hashicorp/raft"; var x raft.Raft`,
	} {
		parsed, err := parser.ParseFile(token.NewFileSet(), "p.go", source, 0)
		testkit.Must(t, err)
		if len(determinism(parsed)) == 0 {
			t.Errorf("determinism(%q) found no violation, want one", source)
		}
	}
}

func packages(t *testing.T) []listedPackage {
	t.Helper()
	command := exec.Command("go", "list", "-e", "-json=ImportPath,Dir,Imports,GoFiles", module+"...")
	command.Dir = testkit.Path(".")
	var listed []listedPackage
	for decoder := json.NewDecoder(strings.NewReader(testkit.Run(t, command))); ; {
		var p listedPackage
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		listed = append(listed, p)
	}
	if len(listed) < 3 {
		t.Fatalf("go list found only %d packages", len(listed))
	}
	return listed
}
