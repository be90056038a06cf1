package cluster

import (
	"fmt"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// memoryJSON is the memory that the process of a node may use.
type memoryJSON struct {
	Level      string `json:"level"`       // `ok`, `low`, `stop` or `full`
	FreeBytes  uint64 `json:"free_bytes"`  // free memory
	TotalBytes uint64 `json:"total_bytes"` // the limit
}

// memoryToJSON returns nil for a node that does not watch its memory.
func memoryToJSON(m *typesv1.Memory) *memoryJSON {
	if m.GetLevel() == typesv1.MemoryLevel_MEMORY_LEVEL_UNSPECIFIED {
		return nil
	}
	return &memoryJSON{
		Level:     strings.ToLower(strings.TrimPrefix(m.GetLevel().String(), "MEMORY_LEVEL_")),
		FreeBytes: m.GetFreeBytes(), TotalBytes: m.GetTotalBytes(),
	}
}

// memoryProblem returns what the shards of a node do because its memory is nearly full, or "".
func memoryProblem(n nodeJSON) string {
	if n.Memory == nil || n.Memory.Level == "ok" {
		return ""
	}
	what := "is short of memory"
	switch n.Memory.Level {
	case "stop":
		what = "is nearly out of memory, and its shards refuse new instances"
	case "full":
		what = "is out of memory, and its shards refuse new instances, steps and specifications"
	}
	return fmt.Sprintf("node %s %s: %d of %d MiB free", nodeLabel(n.ID, n.Name), what, n.Memory.FreeBytes>>20, n.Memory.TotalBytes>>20)
}
