// Command racelist prints the tests of a module in which the race detector can find something.
//
//	racelist MODULE_DIR
//
// Each line has a package, and a pattern for -run unless all its tests count. All count if the package starts goroutines, or
// imports one of the module that does. Of another package, the tests count that start goroutines or use a package that does,
// also through helpers. Helpers are matched by name alone, so the list may have a test too many.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// starters are the functions and methods of libraries that run their argument, or the rest of a test, in a goroutine.
var starters = []string{"Go", "TryGo", "AfterFunc", "AddCleanup", "SetFinalizer", "Parallel", "RunParallel"}

// A pkg is what go list says about a package.
type pkg struct {
	ImportPath, Name, Dir                                 string
	GoFiles, CgoFiles, TestGoFiles, XTestGoFiles, Imports []string

	code, tests []*ast.File
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: racelist MODULE_DIR")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "racelist:", err)
		os.Exit(1)
	}
}

func run(dir string, out io.Writer) error {
	packages, err := load(dir)
	if err != nil {
		return err
	}
	concurrent := map[string]string{} // the names of the packages that start goroutines, by their paths
	for _, p := range packages {
		if slices.ContainsFunc(p.code, func(f *ast.File) bool { return starts(f, nil) }) {
			concurrent[p.ImportPath] = p.Name
		}
	}
	for _, p := range packages {
		if concurrent[p.ImportPath] != "" || slices.ContainsFunc(p.Imports, func(path string) bool { return concurrent[path] != "" }) {
			fmt.Fprintln(out, p.ImportPath)
		} else if names := concurrentTests(p.tests, concurrent); len(names) > 0 {
			fmt.Fprintf(out, "%s ^(%s)$\n", p.ImportPath, strings.Join(names, "|"))
		}
	}
	return nil
}

// load reads the packages of a module, as a build with the race detector sees them.
func load(dir string) ([]*pkg, error) {
	list := exec.Command("go", "list", "-tags=race", "-json=ImportPath,Name,Dir,GoFiles,CgoFiles,TestGoFiles,XTestGoFiles,Imports", "./...")
	list.Dir, list.Stderr = dir, os.Stderr
	text, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages of %s: %w", dir, err)
	}
	var packages []*pkg
	for dec := json.NewDecoder(bytes.NewReader(text)); dec.More(); {
		p := new(pkg)
		if err := dec.Decode(p); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		for _, name := range slices.Concat(p.GoFiles, p.CgoFiles, p.TestGoFiles, p.XTestGoFiles) {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			if strings.HasSuffix(name, "_test.go") {
				p.tests = append(p.tests, f)
			} else {
				p.code = append(p.code, f)
			}
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// starts reports whether code starts a goroutine, or mentions one of the names.
func starts(code ast.Node, names map[string]bool) bool {
	for node := range ast.Preorder(code) {
		switch node := node.(type) {
		case *ast.GoStmt:
			return true
		case *ast.SelectorExpr:
			if slices.Contains(starters, node.Sel.Name) {
				return true
			}
		case *ast.Ident:
			if names[node.Name] {
				return true
			}
		}
	}
	return false
}

// concurrentTests returns the sorted names of the tests that lead to a goroutine.
func concurrentTests(files []*ast.File, concurrent map[string]string) []string {
	names := map[string]bool{}
	declared := map[string][]ast.Node{}
	for _, f := range files {
		for _, i := range f.Imports {
			path, _ := strconv.Unquote(i.Path.Value) // the parser has checked it
			if name := concurrent[path]; name != "" && i.Name != nil {
				names[i.Name.Name] = true
			} else if name != "" {
				names[name] = true
			}
		}
		for _, d := range f.Decls {
			for _, name := range namesOf(d) {
				declared[name] = append(declared[name], d)
			}
		}
	}
	for before := -1; before < len(names); {
		before = len(names)
		for name, nodes := range declared {
			if !names[name] && slices.ContainsFunc(nodes, func(n ast.Node) bool { return starts(n, names) }) {
				names[name] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(declared)), func(name string) bool {
		isTest := strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") || strings.HasPrefix(name, "Example")
		return !isTest || name == "TestMain" || !names[name] && !names["TestMain"]
	})
}

// namesOf returns the names by which a test gets to a declaration. For a method that includes its type, since the code that
// is tested may call it through an interface.
func namesOf(d ast.Decl) (names []string) {
	switch d := d.(type) {
	case *ast.FuncDecl:
		if names = append(names, d.Name.Name); d.Recv != nil {
			for node := range ast.Preorder(d.Recv.List[0].Type) {
				if receiver, ok := node.(*ast.Ident); ok {
					return append(names, receiver.Name)
				}
			}
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			if value, ok := spec.(*ast.ValueSpec); ok {
				for _, name := range value.Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "_" })
}
