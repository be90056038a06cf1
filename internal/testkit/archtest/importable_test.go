package archtest

import (
	"slices"
	"strings"
	"testing"
)

// forUsers are the packages that programs are meant to import. Once a package is released, everything that it
// exports must keep working.
var forUsers = []string{
	"backup", "client", "client/local", "client/spexotel", "lts", "internal/lts/draw", "internal/lts/explain", "internal/lts/hml", "internal/lts/ltsfile", "model",
	"proto/spex/types/v1", "proto/spex/v1", "spec", "spextest",
	// For programs that embed a server.
	"server", "transport",
}

// releasedParts are parts of Spex that a release has made importable, so that their paths must stay. Add none:
// a new part goes below a directory "internal".
var releasedParts = []string{
	"api", "internal/node/api/graph", "auth", "internal/auth/guard", "cluster", "cluster/bootstrap", "cluster/internal/devlog", "internal/node/diskspace",
	"cluster/gossip", "cluster/internal/leadlog", "internal/node/memwatch", "cluster/internal/plan", "cluster/internal/raftlog", "internal/node/states", "internal/node/timers",
	"cmd/spex/internal/access", "cmd/spex/internal/backup", "cmd/spex/internal/bench", "cmd/spex/internal/cli", "cmd/spex/internal/cluster", "cmd/spex/internal/drill", "cmd/spex/internal/logfile",
	"cmd/spex/internal/look", "cmd/spex/internal/notify", "console", "drill", "fsm", "fsm/internal/callers", "fsm/internal/chunks", "fsm/internal/decode", "internal/storage/notes",
	"internal/wire/refusal", "internal/verdict/reports", "fsm/internal/requests", "internal/storage/settings", "internal/storage/snapshot", "fsm/internal/stage", "internal/verdict/tally", "fsm/internal/unknown",
	"fsm/internal/versioned", "internal/model/picture", "proto/gateway/spex/v1", "proto/spex/peer/v1", "proto/spex/state/v1", "query", "ring",
	"internal/wire/slot", "internal/server/metrics", "internal/server/tracing", "shard", "shard/store", "test/e2e", "test/golden", "test/inproc", "transport",
	"transport/httpapi", "webhook", "internal/webhook/digest", "internal/webhook/format",
}

func isInternal(name string) bool { return slices.Contains(strings.Split(name, "/"), "internal") }

func TestImportablePackagesAreListed(t *testing.T) {
	listed := slices.Concat(forUsers, releasedParts)
	importable := map[string]bool{}
	for _, p := range list(t) {
		name := short(p.ImportPath)
		if p.Name == "main" || len(p.GoFiles) == 0 || isInternal(name) {
			continue
		}
		importable[name] = true
		if !slices.Contains(listed, name) {
			t.Errorf(`other modules can import %s: move it below a directory "internal", or add it to forUsers if it is meant for them`, name)
		}
	}
	for _, name := range listed {
		if !importable[name] {
			t.Errorf("%s is listed, but other modules cannot import it", name)
		}
	}
}

func TestArchitectureSaysWhatToImport(t *testing.T) {
	var documented []string
	for _, row := range rows(section(t, read(t, architecture), "Packages for programs")) {
		for _, m := range codeSpan.FindAllStringSubmatch(row[0], -1) {
			documented = append(documented, m[1])
		}
	}
	slices.Sort(documented)
	if want := slices.Sorted(slices.Values(forUsers)); !slices.Equal(documented, want) {
		t.Errorf("%s says that programs import\n%q, but forUsers has\n%q", architecture, documented, want)
	}
}
