package backup

import (
	"bytes"
	"context"
	"fmt"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// usage is what a node reports of its memory or its disk.
type usage interface {
	GetFreeBytes() uint64
	GetTotalBytes() uint64
}

// resources are what a restore fills. A node needs at least the size of its part of the backup, and at most growth times
// that: long histories take more memory than short ones, and a disk has the log and two snapshots. With their default
// limits, servers refuse data when less than percent of the total is free, or less than reserve if that is lower.
var resources = []struct {
	name                     string
	of                       func(*spexv1.NodeStatus) usage
	growth, percent, reserve uint64
}{
	{"memory", func(n *spexv1.NodeStatus) usage { return n.GetMemory() }, 5, 20, 16 << 30},
	{"disk space", func(n *spexv1.NodeStatus) usage { return n.GetSpace() }, 4, 5, 2 << 30},
}

// checkFit refuses a backup that cannot fit into a node, and warns of one that may not. last is the newest restore into the
// cluster.
func checkFit(ctx context.Context, c Cluster, last *statev1.Restore, found *content, opts RestoreOptions) error {
	if loading(last) && bytes.Equal(last.GetBackup(), found.restore.GetBackup()) {
		return nil // it was checked when it began, and a part of it is there
	}
	status, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	text, certain := shortage(status, uint64(max(found.bytes, 0)))
	switch {
	case certain && !opts.Force && !loading(last): // what another restore has left will be dropped
		return fmt.Errorf("the backup does not fit, and nothing was restored: %s. Give the servers more, add servers, or restore with --force", text)
	case text != "":
		opts.warn("the backup may not fit: " + text + ". A full cluster refuses steps: see `spex cluster status` afterwards")
	}
	return nil
}

// shortage describes a node that may lack room for its part of size bytes, or returns "". It prefers one that certainly does.
func shortage(status *spexv1.GetStatusResponse, size uint64) (text string, certain bool) {
	for _, n := range status.GetNodes() {
		part := size * uint64(n.GetReplicas()) / uint64(max(len(status.GetShards()), 1))
		for _, r := range resources {
			free, total := r.of(n).GetFreeBytes(), r.of(n).GetTotalBytes()
			room := free - min(free, total*r.percent/100, r.reserve)
			if total == 0 || part*r.growth <= room { // without a total, the node does not watch it
				continue
			}
			text = fmt.Sprintf("node %s needs %d to %d MiB of %s for it, and has room for %d MiB", n.GetName(), part>>20, part*r.growth>>20+1, r.name, room>>20)
			if part > room {
				return text, true
			}
		}
	}
	return text, false
}
