package backup

import (
	"context"
	"strings"
	"testing"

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
	old, dir := newMachines(t, 3, start), Dir(t.TempDir())
	old.begin(old.introduce("order", true), "a", "init-a")
	m := take(t, old, dir)
	size := uint64(m.Bytes())
	disk := func(replicas uint32, free, total uint64) *spexv1.NodeStatus {
		return &spexv1.NodeStatus{Replicas: replicas, Space: &typesv1.Space{FreeBytes: free, TotalBytes: total}}
	}
	for name, c := range map[string]struct {
		node           *spexv1.NodeStatus
		force          bool
		refuses, warns string
	}{
		"ample":             {node: disk(4, 3*size, 3*size)},
		"tight":             {node: disk(4, size/2, size/2), warns: "disk space"},
		"one shard of four": {node: disk(1, size, size)},
		"below the limit":   {node: disk(4, 10*size, 200*size), refuses: "disk space"},
		"too small":         {node: disk(4, size/10, size/10), refuses: "disk space"},
		"forced":            {node: disk(4, 1, 1), force: true, warns: "disk space"},
		"little memory":     {node: &spexv1.NodeStatus{Replicas: 4, Memory: &typesv1.Memory{FreeBytes: 1, TotalBytes: 1}}},
	} {
		t.Run(name, func(t *testing.T) {
			next, warned, refused := newMachines(t, 4, start), "", ""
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
