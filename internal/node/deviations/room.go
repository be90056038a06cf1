package deviations

import (
	"cmp"
	"context"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// MemoryPerPart is how much memory a node must have for each part that one list reads. A part takes a tenth of that.
	MemoryPerPart = 24 << 10
	// usualMemory stands for a memory that is not known.
	usualMemory = 4 << 30
	// minShare is how many parts each shard may send in any case.
	minShare = 100
	// places is how many places the lists of a node share. A list of the greatest size takes all.
	places = 64
)

// Room bounds the memory that the lists of a node take. It is safe for concurrent use.
type Room struct {
	parts int
	// entering is held by the one list that is taking places, and taken has an element for each place in use.
	entering, taken chan struct{}
}

// NewRoom returns the room of a node with so many bytes of memory; 0 means that this is unknown.
func NewRoom(memory uint64) *Room {
	parts := max(int(cmp.Or(memory, usualMemory)/MemoryPerPart), places)
	return &Room{parts: parts, entering: make(chan struct{}, 1), taken: make(chan struct{}, places)}
}

// Share returns how many parts each of so many shards may send for one list.
func (r *Room) Share(shards int) int { return max(r.parts/max(shards, 1), minShare) }

// Enter waits until there is room for a list of about so many parts. A list that is too small for a place never waits. The
// caller calls leave when it has made the list.
func (r *Room) Enter(ctx context.Context, parts int) (leave func(), err error) {
	need, have := min(parts*places/r.parts, places), 0
	leave = func() {
		for range have {
			<-r.taken
		}
	}
	if need == 0 {
		return leave, nil
	}
	select {
	case r.entering <- struct{}{}:
		defer func() { <-r.entering }()
	case <-ctx.Done():
		return nil, crowded()
	}
	for have < need {
		select {
		case r.taken <- struct{}{}:
			have++
		case <-ctx.Done():
			leave()
			return nil, crowded()
		}
	}
	return leave, nil
}

func crowded() error {
	e := refusal.Errorf(typesv1.Reason_REASON_QUEUE_FULL, "other long lists of deviations take the memory of this node: try again after a pause, or use another node")
	e.NotApplied = true
	return e
}
