package backup

import (
	"context"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/feature"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// sized is a cluster with a node that reports its memory or its disk.
type sized struct {
	*machines
	node *spexv1.NodeStatus
}

func (s sized) Status(ctx context.Context, hash bool) (*spexv1.GetStatusResponse, error) {
	status, err := s.machines.Status(ctx, hash)
	status.Nodes = append(status.Nodes, s.node)
	for i := range s.node.GetReplicas() {
		status.Shards[i] = &spexv1.ShardStatus{Id: i + 1, Replicas: []*spexv1.ReplicaStatus{{NodeId: s.node.GetId()}}}
	}
	return status, err
}

func TestRestoreSaysFirstWhatDoesNotFit(t *testing.T) {
	old, dir := machinesOfLevel(t, 3, start, feature.Disk-1), Dir(t.TempDir())
	old.begin(old.introduce("order", true), "a", "init-a")
	m := take(t, old, dir)
	size := uint64(m.Bytes())
	memory := func(replicas uint32, free, total uint64) *spexv1.NodeStatus {
		return &spexv1.NodeStatus{Replicas: replicas, Memory: &typesv1.Memory{FreeBytes: free, TotalBytes: total}}
	}
	disk := func(free uint64) *spexv1.NodeStatus {
		return &spexv1.NodeStatus{Replicas: 4, Space: &typesv1.Space{FreeBytes: free, TotalBytes: free}}
	}
	for name, c := range map[string]struct {
		node           *spexv1.NodeStatus
		force, onDisk  bool
		refuses, warns string
	}{
		"ample":                  {node: memory(4, 10*size, 10*size)},
		"tight":                  {node: memory(4, 2*size, 2*size), warns: "memory"},
		"one shard of four":      {node: memory(1, 2*size, 2*size)},
		"below the limit":        {node: memory(4, 10*size, 50*size), refuses: "memory"},
		"forced":                 {node: memory(4, 1, 1), force: true, warns: "memory"},
		"a small disk":           {node: disk(size / 4), refuses: "disk space"},
		"on disk, little memory": {node: memory(4, 1, 1), onDisk: true},
		"on disk, ample":         {node: disk(3 * size), onDisk: true},
		"on disk, tight":         {node: disk(size / 2), onDisk: true, warns: "disk space"},
		"on disk, too small":     {node: disk(size / 10), onDisk: true, refuses: "disk space"},
	} {
		t.Run(name, func(t *testing.T) {
			next, warned, refused := machinesOfLevel(t, 4, start, feature.Disk-1), "", ""
			if c.onDisk {
				next = newMachines(t, 4, start)
			}
			first := func(into *string, text string) {
				if *into = text; next.catalog.Restored() != nil {
					t.Errorf("the restore has begun before %q", text)
				}
			}
			opts := RestoreOptions{NothingLost: true, Progress: silent, Force: c.force, Warn: func(text string) { first(&warned, text) }}
			if _, err := Restore(t.Context(), sized{next, c.node}, dir, m.Name, opts); err != nil {
				first(&refused, err.Error())
			}
			says := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
			if !says(refused, c.refuses) || !says(warned, c.warns) {
				t.Errorf("the error is %q, the warning %q", refused, warned)
			}
		})
	}
}
