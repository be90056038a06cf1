package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// TestJSONReference generates the tables of docs/cli/json.md from the source of the structs, and compares
// them with the page. It also fails for a field without a meaning, and for a struct that the page omits.
func TestJSONReference(t *testing.T) {
	const (
		file    = "../../docs/cli/json.md"
		command = "go test ./cmd/spex -run TestJSONReference -update"
		marker  = "<!-- The rest is generated from the structs of cmd/spex: " + command + " -->\n"
	)
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	introduction, have, ok := strings.Cut(string(page), marker)
	if !ok {
		t.Fatalf("docs/cli/json.md lacks the line %s", marker)
	}
	r := &jsonReference{t: t, structs: parseStructs(t, "*.go", "*/*.go", "internal/*/*.go", "../../internal/lts/hml/*.go"), shown: map[string]bool{}}
	want := r.render()
	for name := range r.structs {
		if strings.HasSuffix(name, "JSON") && !r.shown[name] {
			t.Errorf("no section of docs/cli/json.md has %s: add it to jsonCommands", name)
		}
	}
	if *update {
		if err := os.WriteFile(file, []byte(introduction+marker+want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if have != want {
		t.Errorf("docs/cli/json.md is old: run %s\n%s", command, firstDifference(have, want))
	}
}

func TestJSONReferenceHasEveryCommand(t *testing.T) {
	listed := map[string]bool{}
	for _, name := range withoutJSON {
		listed["spex "+name] = true
	}
	for _, s := range jsonCommands {
		for name := range strings.SplitSeq(s.title, ", ") {
			name, _, _ = strings.Cut(name, " --")
			listed["spex "+name] = true
		}
	}
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.IsAvailableCommand() && !cmd.HasSubCommands() && !listed[cmd.CommandPath()] {
			t.Errorf("%s is neither in jsonCommands nor in withoutJSON", cmd.CommandPath())
		}
		delete(listed, cmd.CommandPath())
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(newRootCommand(&cli.App{Env: func(string) string { return "" }}))
	for name := range listed {
		t.Errorf("docs/cli/json.md names %s, which is no command", name)
	}
}

// parseStructs returns the structs of the matching files, without tests, by "package.Name".
func parseStructs(t *testing.T, patterns ...string) map[string]*ast.StructType {
	structs := map[string]*ast.StructType{}
	for _, pattern := range patterns {
		paths, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if decl, ok := node.(*ast.TypeSpec); ok {
					if s, ok := decl.Type.(*ast.StructType); ok {
						structs[file.Name.Name+"."+decl.Name.Name] = s
					}
				}
			}
		}
	}
	return structs
}

// jsonReference writes the generated part of docs/cli/json.md.
type jsonReference struct {
	t       *testing.T
	structs map[string]*ast.StructType
	shown   map[string]bool // the structs whose fields are in out
	out     strings.Builder
}

func (r *jsonReference) render() string {
	commands := func(names []string) string { return "`spex " + strings.Join(names, "`, `spex ") + "`" }
	fmt.Fprintf(&r.out, "\n## Commands\n\nThese have no result in JSON: %s.\n", commands(withoutJSON))
	for _, s := range jsonCommands {
		name, isArray := strings.CutPrefix(s.typ, "[]")
		link := objectLink(name)
		shape := strings.TrimSpace(link + " object")
		if isArray {
			shape = "An array of " + shape + "s. "
		} else {
			shape = "One " + shape + ". "
		}
		fmt.Fprintf(&r.out, "\n### %s\n\n%s\n", commands(strings.Split(s.title, ", ")), strings.TrimSpace(shape+s.note))
		if link == "" {
			r.table(name)
		}
	}
	r.out.WriteString("\n## Shared objects\n")
	for _, s := range jsonObjects {
		fmt.Fprintf(&r.out, "\n### %s\n", strings.TrimSpace(s.title+"\n\n"+s.note))
		r.table(s.typ)
	}
	return r.out.String()
}

// objectLink returns the link to the section of a shared object, and "" for any other struct.
func objectLink(name string) string {
	i := slices.IndexFunc(jsonObjects, func(s jsonSection) bool { return s.typ == name })
	if i < 0 {
		return ""
	}
	title := strings.ToLower(jsonObjects[i].title)
	return fmt.Sprintf("[%s](#%s)", title, strings.ReplaceAll(title, " ", "-"))
}

func (r *jsonReference) table(name string) {
	r.out.WriteString("\n| field | type | meaning |\n|---|---|---|\n")
	r.rows(name, "")
}

// rows writes the fields of a struct, and of the structs in it that have no section.
func (r *jsonReference) rows(name, prefix string) {
	if r.structs[name] == nil {
		r.t.Fatalf("%s is neither a struct nor in jsonScalars", name)
	}
	r.shown[name] = true
	pkg, _, _ := strings.Cut(name, ".")
	for _, f := range r.structs[name].Fields.List {
		typ, nested := jsonType(pkg, f.Type)
		switch {
		case len(f.Names) == 0 && nested != "":
			r.rows(nested, prefix)
		case len(f.Names) == 0:
			fmt.Fprintf(&r.out, "| `%s…` | | all fields of the %s object |\n", prefix, typ)
		case !f.Names[0].IsExported():
		case f.Tag == nil:
			r.t.Errorf("%s.%s has no name for JSON", name, f.Names[0])
		default:
			key, option, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
			if strings.HasPrefix(option, "omit") {
				typ = strings.TrimSuffix(typ, " or null") + ", optional"
			}
			meaning := cmp.Or(f.Comment.Text(), usualMeanings[key], f.Doc.Text())
			if meaning == "" {
				r.t.Errorf("%s.%s needs a comment after it that says what it means", name, f.Names[0])
			}
			fmt.Fprintf(&r.out, "| `%s%s` | %s | %s |\n", prefix, key, typ, strings.Join(strings.Fields(meaning), " "))
			if _, isArray := f.Type.(*ast.ArrayType); isArray {
				key += "[]"
			}
			if nested != "" {
				r.rows(nested, prefix+key+".")
			}
		}
	}
}

var jsonScalars = map[string]string{
	"string": "string", "bool": "boolean", "float64": "number", "time.Time": "time",
	"JSONTime": "time or null", "view.JSONTime": "time or null",
	"int": "integer", "int32": "integer", "int64": "integer", "uint32": "integer", "uint64": "integer",
}

// jsonType describes a type of the package pkg. nested is the struct in it, if that has no section.
func jsonType(pkg string, expr ast.Expr) (text, nested string) {
	switch e := expr.(type) {
	case *ast.StarExpr:
		text, nested = jsonType(pkg, e.X)
		return text + " or null", nested
	case *ast.ArrayType:
		text, nested = jsonType(pkg, e.Elt)
		return "array of " + text, nested
	case *ast.MapType:
		text, nested = jsonType(pkg, e.Value)
		return "map of " + text, nested
	}
	name := types.ExprString(expr)
	if scalar, ok := jsonScalars[name]; ok {
		return scalar, ""
	}
	if !strings.Contains(name, ".") {
		name = pkg + "." + name
	}
	if link := objectLink(name); link != "" {
		return link, ""
	}
	return "object", name
}
