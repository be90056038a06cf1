package backup

import (
	"bytes"
	"context"
	"fmt"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// usage is what a node reports of its memory or its disk.
type usage interface {
	GetFreeBytes() uint64
	GetTotalBytes() uint64
}

// resource is what a restore fills. A node needs between least and most percent of the size of its part of the backup. With
// their default limits, servers refuse data when less than percent of the total is free, or less than reserve if that is lower.
type resource struct {
	name                          string
	of                            func(*spexv1.NodeStatus) usage
	least, most, percent, reserve uint64
}

// resourcesAt returns the resources of a cluster with a feature level.
func resourcesAt(level uint32) []resource {
	// A store is more compact than a backup, by how much depends on the data. Compactions need room too.
	disk := resource{"disk space", func(n *spexv1.NodeStatus) usage { return n.GetSpace() }, 20, 200, 5, 2 << 30}
	if level >= feature.Disk {
		return []resource{disk}
	}
	// Earlier releases keep their instances in memory, and two snapshots on the disk.
	disk.least, disk.most = 100, 400
	return []resource{{"memory", func(n *spexv1.NodeStatus) usage { return n.GetMemory() }, 100, 500, 20, 16 << 30}, disk}
}

// checkFit refuses a backup that cannot fit into a node, and warns of one that may not. target is the header of the cluster's
// catalog.
func checkFit(ctx context.Context, c Cluster, target *statev1.CatalogHeader, found *content, opts RestoreOptions) error {
	last := target.GetRestore()
	if loading(last) && bytes.Equal(last.GetBackup(), found.restore.GetBackup()) {
		return nil // it was checked when it began, and a part of it is there
	}
	status, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	text, certain := shortage(status, target, uint64(max(found.bytes, 0)))
	switch {
	case certain && !opts.Force && !loading(last): // what another restore has left will be dropped
		return fmt.Errorf("the backup does not fit, and nothing was restored: %s. Give the servers more, add servers, or restore with --force", text)
	case text != "":
		opts.warn("the backup may not fit: " + text + ". A full cluster refuses steps: see `spex cluster status` afterwards")
	}
	return nil
}

// shortage describes a node that may lack room for its part of size bytes, or returns "". It prefers one that certainly does.
func shortage(status *spexv1.GetStatusResponse, target *statev1.CatalogHeader, size uint64) (text string, certain bool) {
	slots := slotsByNode(status, target)
	for _, n := range status.GetNodes() {
		part := size * slots[n.GetId()] / ring.Slots
		for _, r := range resourcesAt(target.GetFeatureLevel()) {
			free, total := r.of(n).GetFreeBytes(), r.of(n).GetTotalBytes()
			room := free - min(free, total*r.percent/100, r.reserve)
			least, most := part*r.least/100, part*r.most/100
			if total == 0 || most <= room { // without a total, the node does not watch it
				continue
			}
			text = fmt.Sprintf("node %s needs %d to %d MiB of %s for it, and has room for %d MiB", n.GetName(), least>>20, most>>20+1, r.name, room>>20)
			if least > room {
				return text, true
			}
		}
	}
	return text, false
}

// slotsByNode returns how many slots each node has a replica of. Shards that were split are smaller than others.
func slotsByNode(status *spexv1.GetStatusResponse, target *statev1.CatalogHeader) map[string]uint64 {
	ofShard, ofNode := map[uint32]uint64{}, map[string]uint64{}
	for _, r := range target.GetSlots() {
		ofShard[r.GetShard()] += uint64(r.GetLast() - r.GetFirst() + 1)
	}
	for _, s := range status.GetShards() {
		for _, r := range s.GetReplicas() {
			ofNode[r.GetNodeId()] += ofShard[s.GetId()]
		}
	}
	return ofNode
}
