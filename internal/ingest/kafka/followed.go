package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

// followed notes in Spex which topics have had commits in all partitions. Kafka cannot tell a group that has lost its offsets from a new
// one. Without a memory, no topic counts as followed.
type followed struct {
	memory source.Memory
	// noted has the ids of the topics that this run has noted. It belongs to the goroutine that watches.
	noted map[string]bool
}

func memoKey(t topic) string { return "topic " + t.id }

// note notes the topics that have become followed. What Spex does not take in time is left to the next call.
func (f *followed) note(ctx context.Context, topics map[string]topic, committed map[partitionID]kgo.EpochOffset) {
	lacksCommit := map[string]bool{}
	for id, at := range committed {
		lacksCommit[id.topic] = lacksCommit[id.topic] || at.Offset < 0
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for name, t := range topics {
		if f.memory != nil && !lacksCommit[name] && !f.noted[t.id] {
			err := f.memory.Keep(ctx, source.Memo{Key: memoKey(t), Revision: 1, Content: []byte(name)})
			f.noted[t.id] = err == nil || errors.Is(err, source.ErrSuperseded)
		}
	}
}

// has reports whether any run of the mapping has noted a topic.
func (f *followed) has(ctx context.Context, t topic) (bool, error) {
	if f.memory == nil {
		return false, nil
	}
	memos, err := f.memory.Recall(ctx)
	if err != nil {
		return false, fmt.Errorf("ask Spex whether the topic was read before: %w", err)
	}
	return slices.ContainsFunc(memos, func(m source.Memo) bool { return m.Key == memoKey(t) }), nil
}
