package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const architecture = "docs/contributing/architecture.md"

// declarations has the names that each file declares outside of tests, by the path of
// the file from the root: "Func", "Type", "Type.method", "Type.Field".
func declarations(t *testing.T) map[string]map[string]bool {
	t.Helper()
	root := filepath.Join("..", "..", "..")
	found := map[string]map[string]bool{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		found[filepath.ToSlash(name)] = declaredIn(f)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func declaredIn(f *ast.File) map[string]bool {
	names := map[string]bool{}
	for _, d := range f.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			names[receiver(d)+d.Name.Name] = true
		case *ast.GenDecl:
			for _, s := range d.Specs {
				switch s := s.(type) {
				case *ast.ValueSpec:
					for _, n := range s.Names {
						names[n.Name] = true
					}
				case *ast.TypeSpec:
					names[s.Name.Name] = true
					if of, ok := s.Type.(*ast.StructType); ok {
						for _, field := range of.Fields.List {
							for _, n := range field.Names {
								names[s.Name.Name+"."+n.Name] = true
							}
						}
					}
				}
			}
		}
	}
	return names
}

// receiver returns "Type." for a method, and "" for a function.
func receiver(d *ast.FuncDecl) string {
	if d.Recv == nil {
		return ""
	}
	of := d.Recv.List[0].Type
	if star, ok := of.(*ast.StarExpr); ok {
		of = star.X
	}
	switch generic := of.(type) {
	case *ast.IndexExpr:
		of = generic.X
	case *ast.IndexListExpr:
		of = generic.X
	}
	return of.(*ast.Ident).Name + "."
}

var codeSpan = regexp.MustCompile("`([^`]+)`")

// TestArchitectureNamesWhatExists looks for what the page names as
// package.Name, with the path of the package: `shard/store.Store.Group`.
func TestArchitectureNamesWhatExists(t *testing.T) {
	inPackage := map[string]map[string]bool{}
	for file, names := range declarations(t) {
		dir := filepath.ToSlash(filepath.Dir(file))
		if inPackage[dir] == nil {
			inPackage[dir] = map[string]bool{}
		}
		for name := range names {
			inPackage[dir][name] = true
		}
	}
	page := read(t, architecture)
	named := regexp.MustCompile("`([a-z][a-z0-9/]*)\\.([A-Za-z]\\w*(?:\\.[A-Za-z]\\w*)?)`").FindAllStringSubmatch(page, -1)
	for _, m := range named {
		if !inPackage[m[1]][m[2]] {
			t.Errorf("%s: there is no %s in the package %s", architecture, m[2], m[1])
		}
	}
	if len(named) == 0 {
		t.Error("the text names no function")
	}
}
