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
	return status, err
}

func TestRestoreSaysFirstWhatDoesNotFit(t *testing.T) {
	dir, m, _ := small(t)
	size := uint64(m.Bytes())
	memory := func(replicas uint32, free, total uint64) *spexv1.NodeStatus {
		return &spexv1.NodeStatus{Replicas: replicas, Memory: &typesv1.Memory{FreeBytes: free, TotalBytes: total}}
	}
	for name, c := range map[string]struct {
		node           *spexv1.NodeStatus
		force          bool
		refuses, warns string
	}{
		"ample":             {node: memory(4, 10*size, 10*size)},
		"tight":             {node: memory(4, 2*size, 2*size), warns: "memory"},
		"one shard of four": {node: memory(1, 2*size, 2*size)},
		"below the limit":   {node: memory(4, 10*size, 50*size), refuses: "memory"},
		"forced":            {node: memory(4, 1, 1), force: true, warns: "memory"},
		"a small disk":      {node: &spexv1.NodeStatus{Replicas: 4, Space: &typesv1.Space{FreeBytes: size / 4, TotalBytes: size}}, refuses: "disk space"},
	} {
		t.Run(name, func(t *testing.T) {
			next, warned, refused := newMachines(t, 4, start), "", ""
			first := func(into *string, text string) {
				if *into = text; next.catalog.Restored() != nil {
					t.Errorf("the restore has begun before %q", text)
				}
			}
			opts := RestoreOptions{Progress: silent, Force: c.force, Warn: func(text string) { first(&warned, text) }}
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
