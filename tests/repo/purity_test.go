package repo

import (
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// What pure code may import: nothing that has a clock, a state or an outside. io is for
// its interfaces only.
var pureImports = []string{
	"cmp", "errors", "fmt", "io", "math/bits", "slices", "strings", "unicode/utf8",
	"github.com/google/btree", "google.golang.org/protobuf/encoding/protowire", module + "/pb",
	module + "/internal/base/errtext",
	module + "/internal/model/codec", module + "/internal/model/command", module + "/internal/model/fsm", module + "/internal/model/snapshot",
}

// TestPurity holds that the lock table is a function of the log: the pure files
// use nothing that is declared in an impure one, and nothing that two members
// could do differently.
func TestPurity(t *testing.T) {
	t.Chdir(moduleRoot)
	s := parse(t, ".", isProduct)
	pure := map[string]bool{}
	for name := range s.files {
		pure[name] = strings.HasPrefix(name, "statemachine") || strings.HasPrefix(name, "waitqueue")
	}
	if !pure["statemachine.go"] || !pure["waitqueue.go"] {
		t.Fatal("the lock table is not in statemachine.go and waitqueue.go")
	}
	for name, file := range s.files {
		if pure[name] {
			checkPureImports(t, s, file)
			checkPureNames(t, s, pure, file)
			checkPureSyntax(t, s, file)
		} else {
			checkPureMethods(t, s, pure, file)
		}
	}
	for _, dir := range []string{"internal/base/errtext", "internal/model/codec", "internal/model/command", "internal/model/membership", "internal/model/snapshot"} {
		s := parse(t, dir, isProduct)
		for _, file := range s.files {
			checkPureImports(t, s, file, pureFormats...)
			checkPureSyntax(t, s, file)
		}
	}
}

// What the packages of formats may import besides.
var pureFormats = []string{
	"bufio", "encoding/binary", "hash/crc32", "maps", "unicode",
	"go.etcd.io/raft/v3/raftpb", "google.golang.org/protobuf/proto", module + "/internal/model/membership",
}

func checkPureImports(t *testing.T, s *source, file *ast.File, more ...string) {
	for _, i := range file.Imports {
		if !slices.Contains(slices.Concat(pureImports, more), strings.Trim(i.Path.Value, `"`)) {
			t.Errorf("%s: a pure file imports %s", s.at(i), i.Path.Value)
		}
	}
}

// checkPureNames refuses names, fields and methods that an impure file declares.
func checkPureNames(t *testing.T, s *source, pure map[string]bool, file *ast.File) {
	ast.Inspect(file, func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		if !ok {
			return true
		}
		object := s.info.Uses[id]
		if object == nil || !object.Pos().IsValid() {
			return true
		}
		if from := filepath.Base(s.fset.Position(object.Pos()).Filename); !pure[from] {
			t.Errorf("%s: a pure file uses %s of %s", s.at(id), id.Name, from)
		}
		return true
	})
}

// checkPureSyntax refuses goroutines, channels, floating-point numbers, which
// processors round differently, and the order of maps.
func checkPureSyntax(t *testing.T, s *source, file *ast.File) {
	ast.Inspect(file, func(n ast.Node) bool {
		what := ""
		switch n := n.(type) {
		case *ast.GoStmt:
			what = "a goroutine"
		case *ast.ChanType, *ast.SendStmt, *ast.SelectStmt:
			what = "a channel"
		case *ast.BasicLit:
			if n.Kind == token.FLOAT || n.Kind == token.IMAG {
				what = "a floating-point number"
			}
		case *ast.Ident:
			if slices.Contains([]string{"float32", "float64", "complex64", "complex128"}, n.Name) {
				what = "a floating-point number"
			}
		case *ast.RangeStmt:
			if over := s.info.TypeOf(n.X); over != nil {
				if _, isMap := over.Underlying().(*types.Map); isMap {
					what = "a walk over a map, whose order is random"
				}
			}
		}
		if what != "" {
			t.Errorf("%s: a pure file has %s", s.at(n), what)
		}
		return true
	})
}

// checkPureMethods refuses methods that an impure file adds to a pure type.
func checkPureMethods(t *testing.T, s *source, pure map[string]bool, file *ast.File) {
	for _, decl := range file.Decls {
		method, ok := decl.(*ast.FuncDecl)
		if !ok || method.Recv == nil {
			continue
		}
		typ := receiver(method)
		object := s.info.Uses[typ]
		if object == nil || !pure[filepath.Base(s.fset.Position(object.Pos()).Filename)] {
			continue
		}
		t.Errorf("%s: %s.%s is a method of a pure type in an impure file", s.at(method), typ.Name, method.Name.Name)
	}
}

// receiver is the name of a method's type.
func receiver(method *ast.FuncDecl) *ast.Ident {
	typ := method.Recv.List[0].Type
	for {
		switch t := typ.(type) {
		case *ast.StarExpr:
			typ = t.X
		case *ast.IndexExpr:
			typ = t.X
		case *ast.IndexListExpr:
			typ = t.X
		case *ast.Ident:
			return t
		default:
			return ast.NewIdent("?")
		}
	}
}
