package mapping

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// remarkKeys are the keys of a step that change no verdict, but only what counts as not checked, or where a step is said to come from.
var remarkKeys = []string{"ignore", "forget_in", keyService, keyRelease, keyReplica, keyTrace}

// checksum returns Mapping.Checksum. Spex keeps it, so a change here makes every mapping count as edited.
func checksum(root *yaml.Node) uint32 {
	text := canonical(root, "name", "source", "on_bad_record", "clock_skew", "delay", "revision", "paused")
	return max(crc32.ChecksumIEEE([]byte(text)), 1)
}

// canonical writes a node without some of its keys, whatever its layout, its comments and the order of its keys.
func canonical(n *yaml.Node, without ...string) string {
	var parts []string
	switch n = target(n); n.Kind {
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			if key := n.Content[i].Value; !slices.Contains(without, key) {
				parts = append(parts, fmt.Sprintf("%q:%s", key, canonical(n.Content[i+1])))
			}
		}
		slices.Sort(parts)
	case yaml.SequenceNode:
		for _, element := range n.Content {
			parts = append(parts, canonical(element, remarkKeys...)) // only steps is a list of maps
		}
	default:
		return fmt.Sprintf("%q", strings.TrimSpace(n.Value))
	}
	return "{" + strings.Join(parts, ",") + "}"
}
