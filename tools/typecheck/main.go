// Command typecheck checks that a module and its tests would compile for other systems.
//
//	go run ./typecheck -root .. darwin windows linux/386
//
// It takes seconds, because it compiles nothing and skips the function bodies of dependencies.
// make cross does the real thing.
package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	root := flag.String("root", ".", "`directory` of the module")
	flag.Parse()
	log.SetFlags(0)
	dir, err := filepath.Abs(*root)
	if err != nil {
		log.Fatal(err)
	}
	for _, system := range flag.Args() {
		if err := check(dir, system); err != nil {
			log.Fatalf("%s: %v", system, err)
		}
		fmt.Println(system + ": ok")
	}
}

func check(root, target string) error {
	system, arch, _ := strings.Cut(target, "/") // an empty GOARCH is this machine's
	own, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax,
		Dir:  root, Tests: true, Env: append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0"),
		ParseFile: func(files *token.FileSet, name string, text []byte) (*ast.File, error) {
			file, err := parser.ParseFile(files, name, text, parser.SkipObjectResolution)
			if err == nil && !strings.HasPrefix(name, root+string(filepath.Separator)) {
				dropBodies(file)
			}
			return file, err
		},
	}, "./...")
	if err != nil {
		return err
	}
	faults := 0
	for _, p := range own {
		if strings.HasSuffix(p.ID, ".test") { // generated, and without bodies
			continue
		}
		for _, fault := range p.Errors {
			log.Print(fault)
			faults++
		}
	}
	if faults > 0 || len(own) == 0 {
		return fmt.Errorf("%d errors in %d packages", faults, len(own))
	}
	return nil
}

func dropBodies(file *ast.File) {
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok {
			f.Body = nil
		}
	}
}
