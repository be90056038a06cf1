package cluster

import (
	"fmt"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// spaceJSON is the space on the disk of a node.
type spaceJSON struct {
	Level       string `json:"level"`        // `ok`, `low` or `stop`
	FreeBytes   uint64 `json:"free_bytes"`   // free space
	TotalBytes  uint64 `json:"total_bytes"`  // the size of the file system
	FreeInodes  uint64 `json:"free_inodes"`  // free inodes
	TotalInodes uint64 `json:"total_inodes"` // all inodes
}

// spaceToJSON returns nil for a node that does not watch its disk.
func spaceToJSON(s *typesv1.Space) *spaceJSON {
	if s.GetLevel() == typesv1.SpaceLevel_SPACE_LEVEL_UNSPECIFIED {
		return nil
	}
	return &spaceJSON{
		Level:     strings.ToLower(strings.TrimPrefix(s.GetLevel().String(), "SPACE_LEVEL_")),
		FreeBytes: s.GetFreeBytes(), TotalBytes: s.GetTotalBytes(), FreeInodes: s.GetFreeInodes(), TotalInodes: s.GetTotalInodes(),
	}
}

// spaceProblem returns what a node does because its disk is nearly full, or "".
func spaceProblem(n nodeJSON) string {
	if n.Space == nil || n.Space.Level == "ok" {
		return ""
	}
	room := fmt.Sprintf("%d of %d MiB free", n.Space.FreeBytes>>20, n.Space.TotalBytes>>20)
	if n.Space.TotalInodes > 0 {
		room += fmt.Sprintf(", %d of %d inodes", n.Space.FreeInodes, n.Space.TotalInodes)
	}
	if n.Space.Level == "stop" {
		return fmt.Sprintf("node %s has stopped its shards, as its disk is nearly full: %s", nodeLabel(n.ID, n.Name), room)
	}
	return fmt.Sprintf("node %s is short of disk space, and leads only what no voter with room can take: %s", nodeLabel(n.ID, n.Name), room)
}
