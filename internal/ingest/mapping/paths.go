package mapping

import (
	"slices"

	"github.com/spexio/spex/internal/ingest/expr"
)

// paths returns the keys of the fields that the mapping names, each once.
func (m *Mapping) paths() (paths [][]string) {
	for _, s := range m.Steps {
		for _, x := range s.expressions() {
			paths = append(paths, x.Paths()...)
		}
	}
	paths = slices.DeleteFunc(paths, expr.InItem)
	slices.SortFunc(paths, slices.Compare)
	return slices.CompactFunc(paths, slices.Equal)
}

// nestedPaths returns those of paths that a record may have as one key with dots.
func (m *Mapping) nestedPaths() [][]string {
	return slices.DeleteFunc(m.paths(), func(keys []string) bool { return len(keys) == 1 })
}
