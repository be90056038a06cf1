package archtest

import (
	"slices"
	"strings"
	"testing"
)

// forUsers are the packages that are an API.
var forUsers = []string{"client", "client/local", "client/spexotel", "proto/spex/types/v1", "proto/spex/v1", "spextest"}

// nodeParts are the other packages outside a directory "internal": the main parts of a node, their messages, and the tests of whole
// clusters. They change freely.
var nodeParts = []string{
	"cluster", "cluster/bootstrap", "cluster/gossip", "fsm", "fsm/catalog", "fsm/judge", "fsm/machine", "ring", "shard", "shard/store",
	"transport", "transport/httpapi", "proto/gateway/spex/v1", "proto/spex/peer/v1", "proto/spex/state/v1",
	"test/e2e", "test/golden", "test/inproc",
}

func isInternal(name string) bool { return slices.Contains(strings.Split(name, "/"), "internal") }

func TestImportablePackagesAreListed(t *testing.T) {
	listed := slices.Concat(forUsers, nodeParts)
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
