package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/types"
	"path/filepath"
	"slices"

	"golang.org/x/tools/go/packages"
)

// typeCheck finds the mutants that no longer compile, without building them. It leaves out
// those in files of other systems.
func (l list) typeCheck(root string) error {
	root, err := filepath.Abs(root)
	if err != nil {
		return err
	}
	loaded, err := packages.Load(&packages.Config{Dir: root, Mode: packages.LoadSyntax}, "./...")
	if err != nil {
		return err
	}
	var faults []error
	for i := range l {
		m := &l[i]
		broken, err := m.broken(root)
		if err != nil {
			return err
		}
		for _, pkg := range loaded {
			if err := checkWith(pkg, filepath.Join(root, m.file), broken); err != nil {
				faults = append(faults, fmt.Errorf("%s does not compile: %w", m.name, err))
			}
		}
	}
	return errors.Join(faults...)
}

// checkWith type-checks a package with another text for one file, if it has that file.
func checkWith(pkg *packages.Package, path string, text []byte) (err error) {
	i := slices.IndexFunc(pkg.Syntax, func(f *ast.File) bool { return pkg.Fset.File(f.Pos()).Name() == path })
	if i < 0 {
		return nil
	}
	files := slices.Clone(pkg.Syntax)
	if files[i], err = parser.ParseFile(pkg.Fset, path, text, parser.SkipObjectResolution); err != nil {
		return err
	}
	config := types.Config{Importer: imports(pkg.Imports), Sizes: pkg.TypesSizes}
	_, err = config.Check(pkg.PkgPath, pkg.Fset, files, nil)
	return err
}

// imports are those of the sound package, by path.
type imports map[string]*packages.Package

func (all imports) Import(path string) (*types.Package, error) {
	if pkg := all[path]; pkg != nil {
		return pkg.Types, nil
	}
	return nil, errors.New("a mutant may use only the imports of its package")
}
