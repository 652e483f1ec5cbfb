package repo

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// foreignMethods are the optional methods of the standard library and gRPC, which have no named interface there.
var foreignMethods = []string{
	"Unwrap() error", "Unwrap() []error", "Temporary() bool", // errors
	"Deadline() (time.Time, bool)",                       // testing.T
	"Context() context.Context", "RecvCompress() string", // a gRPC server's stream
}

// A capability that no type declares is lost in silence when somebody wraps its owner.
func TestNoAssertionsToAnonymousInterfaces(t *testing.T) {
	t.Chdir(moduleRoot)
	eachFile(t, isProduct, func(s *source, _ string, file *ast.File) {
		for _, asserted := range assertedTypes(file) {
			literal, isAnonymous := asserted.(*ast.InterfaceType)
			if !isAnonymous {
				continue
			}
			for _, method := range literal.Methods.List {
				if text := methodText(method); !slices.Contains(foreignMethods, text) {
					t.Errorf("%s: an assertion to an anonymous interface with %s: declare and document the contract as a named type", s.at(asserted), text)
				}
			}
		}
	})
}

// assertedTypes returns the types of a file's type assertions, type switches and calls of errors.AsType.
func assertedTypes(file *ast.File) (asserted []ast.Expr) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.TypeAssertExpr:
			asserted = append(asserted, n.Type)
		case *ast.CaseClause:
			asserted = append(asserted, n.List...)
		case *ast.IndexExpr:
			asserted = append(asserted, n.Index)
		}
		return true
	})
	return asserted
}

func methodText(method *ast.Field) string {
	signature := types.ExprString(method.Type)
	if len(method.Names) == 0 { // an embedded interface
		return signature
	}
	return method.Names[0].Name + strings.TrimPrefix(signature, "func")
}
