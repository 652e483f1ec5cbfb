package repo

import (
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// What a library must not touch: it belongs to the process. A trailing dot
// means everything in that package.
var processes = []string{
	"os.Exit", "os.Setenv", "os.Unsetenv", "os.Clearenv", "os.Chdir", "os.Stdin", "os.Stdout", "os.Stderr",
	"fmt.Print", "fmt.Printf", "fmt.Println", "log.", "log/slog.SetDefault", "log/slog.Default", "flag.", "os/signal.",
	"net/http.Handle", "net/http.HandleFunc", "net/http.DefaultServeMux", "expvar.", "syscall.Umask",
	"runtime.GOMAXPROCS", "runtime/debug.SetGCPercent", "runtime/debug.SetMemoryLimit", "runtime/debug.SetMaxStack",
	"github.com/prometheus/client_golang/prometheus.DefaultRegisterer", "github.com/prometheus/client_golang/prometheus.DefaultGatherer",
	"github.com/prometheus/client_golang/prometheus.Register", "github.com/prometheus/client_golang/prometheus.MustRegister",
	"github.com/prometheus/client_golang/prometheus.Unregister", "github.com/prometheus/client_golang/prometheus/promauto.",
	"github.com/prometheus/client_golang/prometheus/promhttp.Handler", "google.golang.org/grpc/grpclog.",
	"google.golang.org/grpc/encoding.RegisterCodec", "google.golang.org/grpc/encoding.RegisterCodecV2",
	"google.golang.org/grpc/resolver.Register", "google.golang.org/grpc/balancer.Register",
	"go.uber.org/zap.ReplaceGlobals", "go.uber.org/zap.RedirectStdLog",
}

// TestNoSideEffects holds a guest's manners: whoever links the library, or opens
// a member, keeps his process to himself. Programs own theirs.
func TestNoSideEffects(t *testing.T) {
	t.Chdir(moduleRoot)
	eachFile(t, isProduct, func(s *source, dir string, file *ast.File) {
		if isProgram(dir) || dir == filepath.Join("internal", "testutil", "testsize") { // only tests import that
			return
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Name.Name == "init" && n.Recv == nil {
					t.Errorf("%s: an init function", s.at(n))
				}
			case *ast.CallExpr:
				if id, ok := n.Fun.(*ast.Ident); ok && (id.Name == "print" || id.Name == "println") && s.info.Uses[id] == types.Universe.Lookup(id.Name) {
					t.Errorf("%s: %s writes to standard error", s.at(n), id.Name)
				}
			case *ast.SelectorExpr:
				name := qualified(s, n)
				if name == "log/slog.Default" && dir == filepath.Join("internal", "base", "logname") {
					break // the logger of a program that sets none
				}
				for _, bad := range processes {
					if name == bad || strings.HasSuffix(bad, ".") && strings.HasPrefix(name, bad) {
						t.Errorf("%s: uses %s, which is the process's", s.at(n), name)
					}
				}
			}
			return true
		})
	})
}

// Variables of a package that are not constants in all but name, and why they
// may stay.
var knownVariables = map[string]string{
	"internal/call/clientenv.fieldCache":             "facts about types, which never change",
	"internal/model/frame.spareForwards":             "has only zeroed memory; frames are made and dropped in different packages",
	"schedule.groups":                                "lets the jobs of one client share a watch; an entry ends with its last call of Run",
	"testcluster.runningScenarios":                   "lets a Step whose context has no process find its test; an entry ends with its seed",
	"internal/base/grantinfo.table":                  "lets fence, which knows no client, find a set of locks by its token; its memory is bounded",
	"pace.process":                                   "queues work for the run queue, of which a process has one",
	"internal/base/runqueue.process":                 "measures the run queue, of which a process has one",
	"client.processID":                               "caches the names of the host and of the process",
	"internal/base/clock.suspends":                   "caches a reading of the kernel, which is the same for the whole process",
	"internal/adapter/walstore.segmentSizeIsSet":     "sets, once, what only the WAL package's own variable can say; documented there and in embed",
	"internal/adapter/walstore.wal.SegmentSizeBytes": "the same",
	"internal/adapter/peerwire.errClosed":            "an error; its address goes into an atomic pointer and is never written through",
	"internal/adapter/peerwire.serviceDesc":          "grpc takes a pointer and only reads",
	"internal/adapter/peerwire.framesDesc":           "the same",
}

// TestNoVariables holds that packages keep no state: what is declared at their
// top is never written, nor made to be.
func TestNoVariables(t *testing.T) {
	t.Chdir(moduleRoot)
	for _, dir := range goDirs(t) {
		s := parse(t, dir, isProduct)
		known := func(name string) bool {
			return knownVariables[filepath.ToSlash(filepath.Join(dir, name))] != "" || knownVariables[filepath.ToSlash(dir)+"."+name] != ""
		}
		for _, file := range s.files {
			for _, decl := range file.Decls {
				checkStateful(t, s, known, decl)
			}
			ast.Inspect(file, func(n ast.Node) bool {
				for _, target := range written(n) {
					if name := packageVariable(s, target); name != "" && !known(name) {
						t.Errorf("%s: the package's variable %s is written, or can be", s.at(n), name)
					}
				}
				return true
			})
		}
	}
}

// checkStateful refuses variables of types that exist to be changed.
func checkStateful(t *testing.T, s *source, known func(string) bool, decl ast.Decl) {
	vars, ok := decl.(*ast.GenDecl)
	if !ok || vars.Tok != token.VAR {
		return
	}
	for _, spec := range vars.Specs {
		ast.Inspect(spec, func(n ast.Node) bool {
			if _, isFunc := n.(*ast.FuncLit); isFunc {
				return false
			}
			sel, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			name := spec.(*ast.ValueSpec).Names[0].Name
			if from := qualified(s, sel); (strings.HasPrefix(from, "sync.") || strings.HasPrefix(from, "sync/atomic.")) && !known(name) {
				t.Errorf("%s: the package's variable %s is a %s", s.at(spec), name, from)
			}
			return true
		})
	}
}

// written lists what a node writes to, or takes the address of.
func written(n ast.Node) []ast.Expr {
	switch n := n.(type) {
	case *ast.AssignStmt:
		if n.Tok != token.DEFINE {
			return n.Lhs
		}
	case *ast.IncDecStmt:
		return []ast.Expr{n.X}
	case *ast.RangeStmt:
		if n.Tok == token.ASSIGN {
			return []ast.Expr{n.Key, n.Value}
		}
	case *ast.UnaryExpr:
		if n.Op == token.AND {
			return []ast.Expr{n.X}
		}
	case *ast.CallExpr:
		if id, ok := n.Fun.(*ast.Ident); ok && (id.Name == "delete" || id.Name == "clear") {
			return n.Args[:1]
		}
	}
	return nil
}

// packageVariable is the package-level variable, of this package or another,
// that an expression is or is a part of; "" when it is none.
func packageVariable(s *source, e ast.Expr) string {
	for {
		switch x := e.(type) {
		case *ast.Ident:
			v, ok := s.info.Uses[x].(*types.Var)
			if ok && v.Pkg() != nil && v.Parent() == v.Pkg().Scope() {
				return x.Name
			}
			return ""
		case *ast.SelectorExpr:
			if name := qualified(s, x); name != "" {
				return x.X.(*ast.Ident).Name + "." + x.Sel.Name
			}
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.StarExpr:
			e = x.X
		case *ast.ParenExpr:
			e = x.X
		default:
			return ""
		}
	}
}

// qualified is importpath.Name of a name from another package, otherwise "".
func qualified(s *source, e ast.Expr) string {
	sel, ok := e.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	id, ok := sel.X.(*ast.Ident)
	if !ok {
		return ""
	}
	p, ok := s.info.Uses[id].(*types.PkgName)
	if !ok {
		return ""
	}
	return p.Imported().Path() + "." + sel.Sel.Name
}

// isProgram reports whether a directory is a program, which owns its process.
func isProgram(dir string) bool {
	first, _, _ := strings.Cut(filepath.ToSlash(dir), "/")
	return first == "cmd" || first == "examples"
}

// eachFile visits the module's files that are written by hand and that keep
// admits.
func eachFile(t *testing.T, keep func(name string) bool, visit func(s *source, dir string, file *ast.File)) {
	t.Helper()
	for _, dir := range goDirs(t) {
		s := parse(t, dir, keep)
		for _, file := range s.files {
			visit(s, dir, file)
		}
	}
}
