package pebblekv

import "github.com/spexio/spex/internal/storage/kv"

// hugeBytes is the size from which a value takes too much memory to leave its earlier versions in the tables. A read and a
// compaction load all versions of a key at once, and level 0 usually collects six.
const hugeBytes = 8 << 20

// dropEarlierVersions has the keys of huge values compacted in the background. The writer calls it after the ingestion of the pairs.
func (d *database) dropEarlierVersions(pairs []kv.Pair) {
	for _, p := range pairs {
		if len(p.Value)+len(p.Rest) >= hugeBytes {
			d.compactAround(p.Key)
		}
	}
}
