package backup

import (
	"bytes"
	"context"
	"fmt"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// A node needs disk space of between leastPercent and mostPercent of the size of its part of the backup: a store is more compact than a
// backup, by how much depends on the data, and compactions need room too.
const leastPercent, mostPercent = 20, 200

// With their default limits, servers refuse data when less than stopPercent of the disk is free, or less than stopBytes if that is lower.
const stopPercent, stopBytes = 5, 2 << 30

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
		free, total := n.GetSpace().GetFreeBytes(), n.GetSpace().GetTotalBytes()
		room := free - min(free, total*stopPercent/100, stopBytes)
		least, most := part*leastPercent/100, part*mostPercent/100
		if total == 0 || most <= room { // without a total, the node does not watch it
			continue
		}
		text = fmt.Sprintf("node %s needs %d to %d MiB of disk space for it, and has room for %d MiB", n.GetName(), least>>20, most>>20+1, room>>20)
		if least > room {
			return text, true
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
