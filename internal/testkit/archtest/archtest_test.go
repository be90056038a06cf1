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

// layers lists for each package which packages of the module it may import.
// A package that is missing here fails the test: whoever adds one says where
// it belongs. Proto packages are data and may be imported from everywhere, and
// so may internal packages below the ones that internalUsers restricts.
var layers = map[string][]string{
	"cmd/spex":         {"client", "cmd/spex/access", "cmd/spex/backup", "cmd/spex/bench", "cmd/spex/cli", "cmd/spex/cluster", "cmd/spex/drill", "cmd/spex/internal/compare", "cmd/spex/internal/ingest", "cmd/spex/internal/instance", "cmd/spex/internal/logs", "cmd/spex/internal/model", "cmd/spex/internal/serve", "cmd/spex/internal/spec", "cmd/spex/internal/view", "cmd/spex/internal/watch", "cmd/spex/notify", "transport"},
	"cmd/spex/backup":  {"backup", "client", "cmd/spex/cli"},
	"cmd/spex/access":  {"auth", "client", "cluster/gossip", "cmd/spex/cli"},
	"cmd/spex/logfile": {"cmd/spex/cli"},
	"cmd/spex/notify":  {"client", "cmd/spex/cli", "webhook", "webhook/digest", "webhook/format"},
	"cmd/spex/cluster": {"cmd/spex/cli", "cluster", "client", "cluster/gossip"},
	"cmd/spex/look":    {"client", "cmd/spex/cli", "lts", "lts/draw", "model"},
	"cmd/spex/drill":   {"ring", "cmd/spex/cli", "client", "drill"},
	"cmd/spex/bench":   {"cmd/spex/cli", "client", "spec"},
	"cmd/spex/cli":     {"client", "spec"},

	"cmd/spex/internal/view":     {"client", "cmd/spex/cli"},
	"cmd/spex/internal/inputs":   {"cmd/spex/cli", "lts", "lts/ltsfile", "spec"},
	"cmd/spex/internal/ingest":   {"client", "cmd/spex/cli", "cmd/spex/internal/inputs", "server/metrics"},
	"cmd/spex/internal/spec":     {"client", "cmd/spex/cli", "cmd/spex/internal/ingest", "cmd/spex/internal/inputs", "cmd/spex/internal/view", "cmd/spex/logfile", "spec"},
	"cmd/spex/internal/instance": {"client", "cmd/spex/cli", "cmd/spex/internal/view", "model", "spec"},
	"cmd/spex/internal/model":    {"client", "cmd/spex/cli", "cmd/spex/internal/view", "cmd/spex/look", "lts/explain", "model", "spec"},
	"cmd/spex/internal/watch":    {"client", "cmd/spex/cli", "cmd/spex/internal/view", "drill"},
	"cmd/spex/internal/logs":     {"client", "cmd/spex/cli", "cmd/spex/internal/inputs", "cmd/spex/internal/view", "cmd/spex/logfile", "spec"},
	"cmd/spex/internal/compare":  {"cmd/spex/cli", "cmd/spex/internal/inputs", "cmd/spex/internal/view", "cmd/spex/look", "lts", "lts/explain", "lts/hml", "lts/ltsfile", "model", "model/picture", "spec"},
	"cmd/spex/internal/serve":    {"auth/guard", "client", "cluster", "cluster/diskspace", "cluster/gossip", "cluster/memwatch", "cmd/spex/access", "cmd/spex/cli", "cmd/spex/internal/inputs", "cmd/spex/notify", "ring", "server", "server/tracing", "shard", "spec", "transport", "webhook"},

	"console":           {},
	"backup":            {"client", "fsm", "fsm/snapshot", "model", "ring"},
	"server/tracing":    {"cluster"},
	"server/metrics":    {"auth", "fsm", "shard/store"},
	"server":            {"auth", "auth/guard", "console", "server/metrics", "server/tracing", "cluster/diskspace", "cluster/memwatch", "cluster", "cluster/bootstrap", "cluster/gossip", "fsm", "shard", "shard/store", "transport/rpc", "transport/httpapi", "webhook"},
	"webhook":           {"fsm", "webhook/digest", "webhook/format"},
	"webhook/format":    {"webhook/digest"},
	"webhook/digest":    {},
	"transport":         {"auth/guard", "fsm", "server", "transport/rpc"},
	"transport/rpc":     {"api", "api/graph", "auth", "auth/guard", "fsm", "shard", "spec"},
	"transport/httpapi": {"auth/guard", "model", "spec"},
	"auth/guard":        {"auth", "fsm"},
	"auth":              {"spec"},
	"cluster/devlog":    {"fsm", "model"},
	"cluster/diskspace": {"shard", "shard/store"},
	"cluster/leadlog":   {},
	"cluster/memwatch":  {"shard/store"},
	"cluster/raftlog":   {},
	"cluster/states":    {"fsm"},
	"cluster/timers":    {"fsm"},
	"cluster/gossip":    {"shard/store", "ring"},
	"cluster/bootstrap": {"cluster/gossip", "cluster/plan", "fsm", "ring"},
	"cluster":           {"auth", "cluster/devlog", "cluster/diskspace", "cluster/leadlog", "cluster/memwatch", "cluster/raftlog", "cluster/states", "cluster/timers", "cluster/plan", "cluster/gossip", "cluster/bootstrap", "api", "shard", "query", "shard/store", "fsm", "model", "spec", "ring"},
	"api/graph":         {"lts/draw", "model"},
	"api":               {"auth", "query", "fsm", "model", "spec", "ring"},
	"cluster/plan":      {"ring"},
	"query":             {"fsm"},
	"shard":             {"fsm", "spec"},
	"shard/store":       {},
	"fsm":               {"auth", "lts/explain", "fsm/callers", "fsm/chunks", "fsm/decode", "fsm/notes", "fsm/refusal", "fsm/reports", "fsm/requests", "fsm/settings", "fsm/snapshot", "fsm/stage", "fsm/tally", "fsm/unknown", "fsm/versioned", "model", "spec", "lts", "ring", "ring/slot"},
	"fsm/callers":       {"auth", "fsm/chunks"},
	"fsm/chunks":        {},
	"fsm/decode":        {"fsm/unknown"},
	"fsm/notes":         {"fsm/refusal"},
	"fsm/refusal":       {},
	"fsm/reports":       {"model"},
	"fsm/requests":      {"fsm/chunks"},
	"fsm/settings":      {"fsm/refusal", "fsm/reports"},
	"fsm/snapshot":      {},
	"fsm/stage":         {"fsm/refusal", "fsm/unknown"},
	"fsm/tally":         {"model"},
	"fsm/unknown":       {},
	"fsm/versioned":     {"model"},
	"model/picture":     {"lts/draw", "model", "spec"},
	"model":             {"spec", "lts", "lts/hml", "lts/explain"},
	"spec":              {"lts"},
	"lts/explain":       {"lts", "lts/hml"},
	"lts/hml":           {"lts"},
	"lts/draw":          {"lts"},
	"lts/ltsfile":       {"lts"},
	"lts":               {},
	"ring":              {"ring/slot"},
	"ring/slot":         {},
	// The engine is for the manager that runs in the caller's process.
	"client": {"client/internal/spool", "model", "spec", "lts", "lts/explain", "ring/slot"},
	"drill":  {"client"},
	// The calls that wait on disk.
	"client/internal/spool": {},
	// OpenTelemetry is for those who have it already.
	"client/spexotel": {"client"},
	"client/local":    {"client", "api", "cluster/timers", "query", "fsm", "model", "spec", "ring"},
	"spextest":        {"client", "client/local", "model", "model/picture", "spec", "lts", "lts/explain"},
	// A program of a user needs one package of ours.
	"examples/first":   {"client"},
	"examples/service": {"client"},
	"examples/tested":  {"client"},
}

// internalLayers lists all that an internal package may import. Most import nothing of Spex.
var internalLayers = map[string][]string{
	"internal/causes":                   {"spec"},
	"internal/verdict/conformance":      {"model", "proto/spex/types/v1"},
	"internal/verdict/conformance/fill": {"internal/verdict/conformance", "lts/explain", "model", "proto/spex/types/v1", "proto/spex/v1"},
	"internal/verdict/deviationsum":     {"model", "proto/spex/state/v1", "proto/spex/types/v1"},
	"internal/drillspec":                {},
	"internal/logs/eventlog":            {"internal/text/jsonrecords", "internal/logs/xmlscan", "internal/verdict/rules", "internal/text/textin", "lts", "proto/spex/types/v1", "spec"},
	"internal/ingest":                   {"client", "internal/ingest/mapping", "internal/ingest/source", "internal/sys/signal", "proto/spex/types/v1", "proto/spex/v1", "spec"},
	"internal/ingest/expr":              {"internal/text/jsonrecords", "internal/text/wording"},
	"internal/ingest/jsonl":             {"internal/sys/atomicfile", "internal/ingest/source", "internal/text/jsonrecords", "internal/text/textin"},
	"internal/ingest/postgres":          {"internal/ingest/source"},
	"internal/testkit/pgtest":           {"internal/sys/freeport"},
	"internal/ingest/kafka":             {"internal/ingest/source", "internal/wire/tlsfiles"},
	"internal/ingest/mapping": {
		"internal/ingest/expr", "internal/ingest/jsonl", "internal/ingest/kafka", "internal/ingest/postgres", "internal/ingest/source",
		"internal/text/jsonrecords", "internal/text/textin", "internal/text/wording", "proto/spex/types/v1", "proto/spex/v1", "spec",
	},
	"internal/strict":                {"internal/observed", "proto/spex/v1"},
	"internal/observed":              {"proto/spex/v1"},
	"internal/wire/frames":           {"internal/wire/codec", "internal/sys/signal"},
	"internal/storage/snaprecord":    {"internal/wire/codec", "proto/spex/state/v1"},
	"internal/wire/direct":           {"internal/wire/codec"},
	"internal/node/shardparts":       {"fsm", "fsm/snapshot", "proto/spex/state/v1", "ring/slot"},
	"internal/changesum":             {"proto/spex/v1"},
	"internal/statecount":            {"proto/spex/v1"},
	"internal/node/migration":        {"fsm", "internal/changesum", "proto/spex/state/v1", "proto/spex/types/v1", "proto/spex/v1", "query", "spec"},
	"internal/node/models":           {"api", "fsm", "internal/sys/failpoint", "internal/sys/signal", "model", "proto/spex/state/v1", "proto/spex/types/v1", "proto/spex/v1"},
	"internal/node/batch":            {"fsm", "proto/spex/types/v1", "proto/spex/v1", "spec"},
	"internal/feature":               {},
	"internal/sys/filesys":           {},
	"internal/verdict/rules":         {"internal/feature", "internal/text/wording", "proto/spex/state/v1", "proto/spex/types/v1", "spec"},
	"internal/verdict/rules/compile": {"internal/verdict/rules", "internal/text/wording", "proto/spex/types/v1", "spec"},
	"internal/verdict/lookup":        {"internal/text/wording", "model", "proto/spex/types/v1", "spec"},
	"internal/logs/graphsvg":         {"lts/draw", "proto/spex/v1"},
	"internal/logs/logcheck":         {"api/graph", "fsm", "internal/verdict/conformance", "internal/logs/eventlog", "internal/logs/graphsvg", "internal/verdict/lookup", "internal/verdict/rules", "internal/text/wording", "model", "proto/spex/state/v1", "proto/spex/types/v1", "proto/spex/v1", "spec"},
	"internal/storage/kv":            {},
	"internal/storage/kv/pebblekv":   {"internal/sys/filesys", "internal/storage/kv"},
	"internal/node/diskstate":        {"fsm", "fsm/snapshot", "internal/sys/atomicfile", "internal/sys/failpoint", "internal/sys/filesys", "internal/storage/kv", "internal/storage/kv/pebblekv", "internal/sys/signal", "proto/spex/state/v1"},
	"internal/tokenuse":              {},
	"internal/verdict/specfile":      {"spec"},
	"internal/node/workflows":        {"fsm", "fsm/tally", "internal/drillspec"},
}

// pure are the packages whose results depend on their arguments alone: replicas
// of different releases must stay identical.
var pure = []string{
	"auth", "cluster/plan", "query", "fsm", "fsm/callers", "fsm/chunks", "fsm/decode", "fsm/notes", "fsm/reports", "fsm/requests", "fsm/settings", "fsm/snapshot", "fsm/stage", "fsm/tally", "fsm/unknown", "fsm/versioned",
	"model", "spec", "lts", "lts/hml", "lts/explain", "ring", "ring/slot",
	"internal/wire/codec", "internal/verdict/conformance", "internal/verdict/deviationsum", "internal/feature", "internal/storage/kv", "internal/verdict/lookup", "internal/verdict/rules", "internal/storage/snaprecord", "internal/text/wording",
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

// only lists who may import what belongs to one part of the house. A key that
// ends in "/" stands for all below it.
var only = map[string][]string{
	"github.com/hashicorp/raft":           {"shard", "shard/store", "transport/rpc"},
	"github.com/hashicorp/raft/":          {"shard", "shard/store", "transport/rpc"},
	"github.com/hashicorp/raft-boltdb/v2": {"shard/store"},
	"go.etcd.io/bbolt":                    {"shard/store"},
	"github.com/cockroachdb/pebble/v2":    {"shard/store", "client/local", "internal/storage/kv/pebblekv"},
	"github.com/cockroachdb/pebble/v2/":   {"shard/store", "client/local", "internal/sys/filesys", "internal/storage/kv/pebblekv"},
	"github.com/hashicorp/memberlist":     {"cluster/gossip", "internal/testkit/memnet"},
	"github.com/buraksezer/consistent":    {"ring"},
	"github.com/spf13/":                   {"cmd/spex", "cmd/spex/access", "cmd/spex/backup", "cmd/spex/bench", "cmd/spex/cli", "cmd/spex/cluster", "cmd/spex/drill", "cmd/spex/logfile", "cmd/spex/look", "cmd/spex/notify", "cmd/spex/internal/inputs", "cmd/spex/internal/ingest", "cmd/spex/internal/spec", "cmd/spex/internal/instance", "cmd/spex/internal/model", "cmd/spex/internal/watch", "cmd/spex/internal/logs", "cmd/spex/internal/compare", "cmd/spex/internal/serve"},
	// Clients must not inherit it.
	"github.com/grpc-ecosystem/": {"transport/httpapi", "proto/gateway/spex/v1"},
	"cel.dev/cel-go/":            {"query", "internal/verdict/rules/compile", "internal/ingest/expr"},
	"go.opentelemetry.io/":       {"client/spexotel", "server/tracing"},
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
	if len(all) < len(layers) {
		return nil, fmt.Errorf("go list found %d packages, there are at least %d", len(all), len(layers))
	}
	return all, nil
})

func isLeaf(name string) bool {
	return strings.HasPrefix(name, "internal/") || strings.HasPrefix(name, "proto/")
}

// isTest reports whether a package holds only tests and what they share: these
// stand above everything, and nothing else may import them.
func isTest(name string) bool { return strings.HasPrefix(name, "test/") }

// depth is the number of folders down to a package. The command counts as one: cmd holds
// nothing else. A folder "internal" does not count.
func depth(name string) int {
	return 1 + strings.Count(strings.TrimPrefix(name, "cmd/"), "/") - strings.Count(name, "/internal/")
}

// allowed says whether one package of the module may import another.
func allowed(from, to string) bool {
	switch {
	case isTest(from):
		return true
	case isTest(to):
		return false
	case strings.HasPrefix(from, "proto/"):
		return strings.HasPrefix(to, "proto/")
	case strings.HasPrefix(from, "internal/"):
		return slices.Contains(internalLayers[from], to)
	case strings.HasPrefix(to, "proto/"):
		return from != "lts" && from != "ring"
	case strings.HasPrefix(to, "internal/") && slices.Contains(pure, to):
		return true
	case strings.HasPrefix(to, "internal/"):
		// Clients and servers write the same headers and streams, and read the same files.
		return !slices.Contains(pure, from) && from != "client" || from == "client" && slices.Contains([]string{"internal/sys/atomicfile", "internal/causes", "internal/changesum", "internal/wire/codec", "internal/verdict/conformance/fill", "internal/observed", "internal/wire/frames", "internal/sys/signal", "internal/statecount", "internal/strict", "internal/sys/filelock", "internal/wire/tlsfiles", "internal/tokenuse"}, to)
	}
	return slices.Contains(layers[from], to)
}

func TestImportsRunOneWay(t *testing.T) {
	seen := map[string]bool{}
	for _, p := range list(t) {
		from := short(p.ImportPath)
		if from == "" {
			t.Errorf("%s: the root of the module holds no code", p.ImportPath)
			continue
		}
		seen[from] = true
		if _, known := layers[from]; !known && !isLeaf(from) && !isTest(from) {
			t.Errorf("%s: not in the table of layers: decide where it belongs", from)
		}
		if slices.Contains(strings.Split(from, "/"), "util") || !isLeaf(from) && depth(from) > 2 {
			t.Errorf("%s: packages are at most two deep, and none is a drawer", from)
		}
		for _, path := range p.Imports {
			if to := short(path); to != "" && !allowed(from, to) {
				t.Errorf("%s imports %s: imports run cmd -> server -> cluster -> shard -> fsm -> model -> spec -> lts", from, to)
			}
		}
	}
	for name := range layers {
		if !seen[name] {
			t.Errorf("%s: in the table of layers, but there is no such package", name)
		}
	}
}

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

func TestLibrariesHaveOneHome(t *testing.T) {
	for _, p := range list(t) {
		name := short(p.ImportPath)
		if isTest(name) {
			continue
		}
		for _, path := range p.Imports {
			for lib, homes := range only {
				if path != lib && !(strings.HasSuffix(lib, "/") && strings.HasPrefix(path, lib)) {
					continue
				}
				if !slices.Contains(homes, name) {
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
			server := slices.Contains([]string{"cluster", "shard", "shard/store", "transport", "transport/rpc", "fsm", "ring"}, to)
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

func TestTheTableSeesWrongImports(t *testing.T) {
	for _, tt := range []struct {
		from, to string
		want     bool
	}{
		{"cmd/spex", "transport", true},
		{"cmd/spex", "cmd/spex/cli", true},
		{"cmd/spex/cli", "cmd/spex", false},
		{"cmd/spex/drill", "transport", false},
		{"client", "cmd/spex/cli", false},
		{"transport", "cluster", false},
		{"cluster", "transport", false},
		{"transport/rpc", "cluster", false},
		{"cluster", "transport/rpc", false},
		{"shard", "cluster", false},
		{"fsm", "shard", false},
		{"fsm", "internal/sys/atomicfile", false},
		{"fsm", "proto/spex/state/v1", true},
		{"lts", "spec", false},
		{"ring", "proto/spex/types/v1", false},
		{"client", "cluster", false},
		{"internal/sys/atomicfile", "spec", false},
		{"internal/logs/eventlog", "spec", true},
		{"proto/spex/v1", "spec", false},
		{"test/e2e", "client", true},
		{"cmd/spex", "test/e2e", false},
	} {
		if got := allowed(tt.from, tt.to); got != tt.want {
			t.Errorf("allowed(%s, %s) = %v, want %v", tt.from, tt.to, got, tt.want)
		}
	}
}
