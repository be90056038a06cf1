package archtest

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// layers has the folders of the module, from the top down. A package may import from its own folder and from lower layers. It
// belongs to the longest folder that its path begins with, so a new package in one of these folders needs no entry.
var layers = [][]string{
	{"test"},
	{"cmd", "internal/testkit", "examples"},
	{"internal/draft"},
	{"internal/ingest", "internal/backup", "internal/drill", "spextest"},
	{"internal/server", "client/local", "internal/logs"},
	{"client", "transport", "cluster", "internal/webhook"},
	{"internal/node/models", "internal/node/deviations", "internal/node/diskspace", "internal/node/memwatch"},
	{"internal/node/api", "internal/auth/guard", "shard"},
	{"internal/node"},
	{"internal/query"},
	{"fsm"},
	{"internal/storage", "internal/auth", "ring"},
	{"internal/wire", "internal/report"},
	{"internal/verdict"},
	{"internal/model"},
	{"internal/spec"},
	{"internal/feature"},
	{"internal/wire/refusal"},
	{"internal/lts", "proto"},
	{"internal/text"},
	{"internal/sys"},
}

// place returns the folder of a package and its layer, or "" and -1.
func place(name string) (folder string, layer int) {
	for ; name != "."; name = path.Dir(name) {
		if i := slices.IndexFunc(layers, func(l []string) bool { return slices.Contains(l, name) }); i >= 0 {
			return name, i
		}
	}
	return "", -1
}

// objection returns why one package of the module must not import another, or "".
func objection(from, to string) string {
	own, upper := place(from)
	other, lower := place(to)
	switch {
	case own == "examples" && to != "client" && other != "proto":
		return "a program of a user needs one package of ours"
	case slices.Contains(pure, from) && !slices.Contains(pure, to) && other != "proto":
		return "a pure package imports only pure ones"
	case own != other && lower <= upper:
		return other + " is not in a layer below " + own
	}
	return ""
}

func TestImportsRunOneWay(t *testing.T) {
	used := map[string]bool{}
	for _, p := range list(t) {
		from := short(p.ImportPath)
		folder, _ := place(path.Clean(from))
		if used[folder] = true; folder == "" {
			t.Errorf("%s is in no layer: move it into one of their folders", p.ImportPath)
			continue
		}
		if path.Base(from) == "util" || strings.Count(strings.Replace(from[len(folder):], "/internal/", "/", 1), "/") > depthBelow(folder) {
			t.Errorf("%s: packages lie close to the folder of their layer, and none is a drawer", from)
		}
		for _, imported := range p.Imports {
			if to := short(imported); to != "" && objection(from, to) != "" {
				t.Errorf("%s imports %s: %s", from, to, objection(from, to))
			}
		}
	}
	for _, folder := range slices.Concat(layers...) {
		if !used[folder] {
			t.Errorf("%s is in a layer, but has no package", folder)
		}
	}
}

// depthBelow returns how many folders may lie between the folder of a layer and a package. A folder "internal" does not count.
func depthBelow(folder string) int {
	switch {
	case folder == "proto":
		return 3
	case folder == "cmd" || isInternal(folder):
		return 2
	}
	return 1
}

func TestTheLayersSeeWrongImports(t *testing.T) {
	for _, tt := range []struct {
		from, to string
		allowed  bool
	}{
		{"cmd/spex", "transport", true},
		{"cmd/spex", "cmd/spex/internal/cli", true},
		{"cmd/spex", "test/e2e", false},
		{"cmd/spex", "internal/testkit/launch", false},
		{"test/e2e", "internal/testkit/launch", true},
		{"client", "cmd/spex/internal/cli", false},
		{"client", "cluster", false},
		{"client/internal/spool", "client/local", false},
		{"cluster", "transport", false},
		{"cluster/internal/route", "transport", false},
		{"transport", "cluster", false},
		{"shard", "cluster", false},
		{"fsm", "shard", false},
		{"fsm", "internal/sys/safefile", false},
		{"fsm", "internal/verdict/rules", true},
		{"fsm", "proto/spex/state/v1", true},
		{"internal/lts", "internal/spec", false},
		{"ring", "fsm", false},
		{"internal/sys/safefile", "internal/spec", false},
		{"internal/wire/protocol", "internal/node/batch", false},
		{"internal/logs/eventlog", "internal/ingest/source", false},
		{"internal/logs/eventlog", "internal/spec", true},
		{"proto/spex/v1", "internal/spec", false},
		{"examples/first", "internal/spec", false},
	} {
		if why := objection(tt.from, tt.to); (why == "") != tt.allowed {
			t.Errorf("%s imports %s: objection %q, want allowed = %v", tt.from, tt.to, why, tt.allowed)
		}
	}
}

func TestThePictureShowsTheLayers(t *testing.T) {
	var drawn [][]string
	for line := range strings.Lines(strings.TrimSpace(strings.Split(section(t, read(t, architecture), "Layers"), "```")[1])) {
		if line[0] == '-' {
			drawn = append(drawn, nil)
		}
		folders, _, _ := strings.Cut(line[2:], "  ")
		drawn[len(drawn)-1] = append(drawn[len(drawn)-1], strings.Fields(folders)...)
	}
	if !slices.EqualFunc(drawn, layers, slices.Equal) {
		t.Errorf("%s has the layers\n%q, but this test has\n%q", architecture, drawn, layers)
	}
}
