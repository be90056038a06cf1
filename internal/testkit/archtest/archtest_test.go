package archtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/spexio/spex"

// pure are the packages whose results depend on their arguments alone: replicas
// of different releases must stay identical.
var pure = []string{
	"cluster/internal/plan", "ring",
	"fsm", "fsm/catalog", "fsm/judge", "fsm/machine",
	"fsm/internal/positions", "fsm/internal/recordstore", "fsm/internal/reorder", "fsm/internal/requests", "fsm/internal/segments",
	"internal/auth", "internal/feature", "internal/lts", "internal/lts/explain", "internal/lts/hml", "internal/model", "internal/query", "internal/spec",
	"internal/storage/kv", "internal/storage/notes", "internal/storage/settings", "internal/storage/snapshot",
	"internal/sys/bug", "internal/sys/sorted", "internal/text/wording",
	"internal/verdict/celduration", "internal/verdict/conformance", "internal/verdict/deviationsum", "internal/verdict/impact",
	"internal/verdict/ledger", "internal/verdict/lookup", "internal/verdict/missingstep", "internal/verdict/oldids", "internal/verdict/possible",
	"internal/verdict/provenance", "internal/verdict/reports", "internal/verdict/rules", "internal/verdict/sieve", "internal/verdict/tally",
	"internal/verdict/rowsteps", "internal/verdict/timeline",
	"internal/wire/codec", "internal/wire/refusal", "internal/wire/slot",
}

// impure is what a pure package may not import itself.
var impure = []string{
	"os", "os/exec", "os/signal", "io/ioutil", "io/fs", "path/filepath", "net", "net/http", "syscall",
	"log", "log/slog", "math/rand", "math/rand/v2", "crypto/rand", "context", "embed", "plugin", "unsafe",
}

// services is what a pure package may not depend on, not even through another.
var services = []string{
	"github.com/hashicorp/", "google.golang.org/grpc", "github.com/cockroachdb/", "go.etcd.io/bbolt", "net/http", "os/exec",
}

// clocks are the functions of package time that read or wait for the clock.
var clocks = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}

// only lists who may import what belongs to one part of the house. A name that
// ends in "/" stands for all below it.
var only = map[string][]string{
	"github.com/hashicorp/raft":           {"shard", "shard/store", "transport"},
	"github.com/hashicorp/raft/":          {"shard", "shard/store", "transport"},
	"github.com/hashicorp/raft-boltdb/v2": {"shard/store"},
	"go.etcd.io/bbolt":                    {"shard/store"},
	"github.com/cockroachdb/pebble/v2":    {"shard/store", "client/local", "internal/storage/kv/pebblekv", "internal/ingest/rows"},
	"github.com/cockroachdb/pebble/v2/":   {"shard/store", "client/local", "internal/sys/filesys", "internal/storage/kv/pebblekv", "internal/ingest/rows", "internal/testkit/crashfs"},
	"github.com/hashicorp/memberlist":     {"cluster/gossip", "internal/testkit/memnet"},
	"github.com/buraksezer/consistent":    {"ring"},
	"github.com/spf13/":                   {"cmd/"},
	// Every importer of a struct with such a tree in it would compile the tree again.
	"github.com/tidwall/btree": {"internal/sys/sorted"},
	// Clients must not inherit it.
	"github.com/grpc-ecosystem/": {"transport/httpapi", "proto/gateway/spex/v1"},
	"cel.dev/cel-go/":            {"internal/query", "internal/verdict/celduration", "internal/verdict/rules/compile", "internal/ingest/expr", "cmd/spex/internal/view"},
	"go.opentelemetry.io/":       {"client/spexotel", "internal/server/tracing"},
}

type pkg struct {
	ImportPath   string
	Name         string
	Dir          string
	GoFiles      []string
	Imports      []string
	Deps         []string
	TestImports  []string
	XTestImports []string
}

// short is the path below the module, and "" for the root and other modules.
func short(path string) string {
	rest, ok := strings.CutPrefix(path, module+"/")
	if !ok {
		return ""
	}
	return rest
}

// list asks the go command for all packages of the module, with the files of
// the end-to-end tests.
func list(t *testing.T) []pkg {
	t.Helper()
	all, err := packages()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

var packages = sync.OnceValues(func() ([]pkg, error) {
	cmd := exec.Command("go", "list", "-tags", "e2e", "-json=ImportPath,Name,Dir,GoFiles,Imports,Deps,TestImports,XTestImports", module+"/...")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, stderr.String())
	}
	var all []pkg
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		all = append(all, p)
	}
	if least := len(forUsers) + len(nodeParts); len(all) < least {
		return nil, fmt.Errorf("go list found %d packages, there are at least %d", len(all), least)
	}
	return all, nil
})

func TestPurePackagesKnowNoServices(t *testing.T) {
	for _, p := range list(t) {
		name := short(p.ImportPath)
		if !slices.Contains(pure, name) {
			continue
		}
		for _, path := range p.Imports {
			if slices.Contains(impure, path) {
				t.Errorf("%s imports %q: nothing below shard knows of files, networks, logs or chance", name, path)
			}
		}
		for _, path := range p.Deps {
			for _, s := range services {
				if path == strings.TrimSuffix(s, "/") || strings.HasPrefix(path, strings.TrimSuffix(s, "/")+"/") {
					t.Errorf("%s depends on %q", name, path)
				}
			}
		}
	}
}

// TestPurePackagesReadNoClock parses the files, since package time is also
// where durations come from.
func TestPurePackagesReadNoClock(t *testing.T) {
	parsed := 0
	for _, p := range list(t) {
		name := short(p.ImportPath)
		if !slices.Contains(pure, name) {
			continue
		}
		for _, file := range p.GoFiles {
			parsed++
			fset := token.NewFileSet()
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, finding := range impurities(fset, f) {
				t.Errorf("%s: %s", name, finding)
			}
		}
	}
	if parsed == 0 {
		t.Fatal("no file was looked at")
	}
}

// impurities finds goroutines and uses of the clock in a file.
func impurities(fset *token.FileSet, f *ast.File) (found []string) {
	timeName := ""
	for _, imp := range f.Imports {
		if path, _ := strconv.Unquote(imp.Path.Value); path == "time" {
			timeName = "time"
			if imp.Name != nil {
				timeName = imp.Name.Name
			}
		}
	}
	if timeName == "." {
		return []string{fset.Position(f.Pos()).String() + ": imports time with a dot"}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			found = append(found, fset.Position(n.Pos()).String()+": starts a goroutine")
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && timeName != "" && x.Name == timeName && slices.Contains(clocks, n.Sel.Name) {
				found = append(found, fset.Position(n.Pos()).String()+": uses time."+n.Sel.Name+": time comes with the entries")
			}
		}
		return true
	})
	return found
}

func TestImpuritiesAreFound(t *testing.T) {
	const src = `package p
import clock "time"
func f() clock.Duration { go f(); return clock.Since(clock.Now()) }
`
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "p.go", src, 0)
	if err != nil {
		t.Fatal(err)
	}
	if found := impurities(fset, f); len(found) != 3 {
		t.Errorf("found %q, want the goroutine, Since and Now", found)
	}
}

// covers reports whether a name in the table only stands for a package.
func covers(name, path string) bool {
	return path == name || strings.HasSuffix(name, "/") && strings.HasPrefix(path, name)
}

func TestLibrariesHaveOneHome(t *testing.T) {
	for _, p := range list(t) {
		name := short(p.ImportPath)
		if strings.HasPrefix(name, "test/") {
			continue
		}
		for _, path := range p.Imports {
			for lib, homes := range only {
				if covers(lib, path) && !slices.ContainsFunc(homes, func(home string) bool { return covers(home, name) }) {
					t.Errorf("%s imports %q, which only %s may", name, path, strings.Join(homes, ", "))
				}
			}
		}
	}
}

// TestPackagesSayWhatTheyAre looks for the package comment, which the linter
// does not, since generated packages have none.
func TestPackagesSayWhatTheyAre(t *testing.T) {
	for _, p := range list(t) {
		name := short(p.ImportPath)
		if strings.HasPrefix(name, "proto/") || len(p.GoFiles) == 0 {
			continue
		}
		found := false
		for _, file := range p.GoFiles {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, file), nil, parser.PackageClauseOnly|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			found = found || f.Doc != nil
		}
		if !found {
			t.Errorf("%s has no package comment", name)
		}
	}
}

// TestClientIsThin keeps servers out of programs that only report their steps.
func TestClientIsThin(t *testing.T) {
	for _, p := range list(t) {
		if short(p.ImportPath) != "client" {
			continue
		}
		for _, path := range p.Deps {
			to := short(path)
			server := slices.Contains([]string{"cluster", "shard", "shard/store", "transport", "fsm", "ring"}, to)
			if server || to == "proto/spex/peer/v1" || to == "proto/spex/state/v1" || strings.HasPrefix(path, "github.com/hashicorp/") ||
				strings.HasPrefix(path, "github.com/cockroachdb/") {
				t.Errorf("client depends on %s", path)
			}
		}
		return
	}
	t.Fatal("there is no package client")
}

// TestClientsLinkNoSource keeps the drivers of spex ingest out of the programs of users.
func TestClientsLinkNoSource(t *testing.T) {
	drivers := []string{"github.com/jackc/", "github.com/twmb/", module + "/internal/ingest"}
	checked := 0
	for _, p := range list(t) {
		if name := short(p.ImportPath); name != "client" && name != "spextest" && !strings.HasPrefix(name, "client/") {
			continue
		}
		checked++
		for _, path := range p.Deps {
			if slices.ContainsFunc(drivers, func(prefix string) bool { return strings.HasPrefix(path, prefix) }) {
				t.Errorf("%s depends on %s", p.ImportPath, path)
			}
		}
	}
	if checked == 0 {
		t.Fatal("there is no package client")
	}
}
