package kafka

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/spexio/spex/internal/ingest/source"
)

// goal has the ends that the partitions had at a time, for those that the group has not read so far.
type goal struct {
	at   time.Time
	ends map[partitionID]int64
}

// chase tells the sink when the group has committed all that the topics had at some time. It looks at the partitions of all
// copies, since they share one watermark.
func (s *session) chase(ctx context.Context, g *goal, topics map[string]topic) error {
	now := time.Now()
	committed, err := s.cluster.committed(ctx, s.config.Group, topics)
	if err != nil {
		return err
	}
	unread, ends, err := s.unread(ctx, committed)
	if err != nil {
		return err
	}
	maps.DeleteFunc(ends, func(id partitionID, _ int64) bool { return unread[id] == 0 })
	maps.DeleteFunc(g.ends, func(id partitionID, end int64) bool { return ends[id]-unread[id] >= end || unread[id] == 0 })
	switch {
	case len(ends) == 0:
		source.Reached(s.sink, now, true)
	case len(g.ends) > 0:
		return nil
	case !g.at.IsZero():
		source.Reached(s.sink, g.at, true)
	}
	*g = goal{now, ends}
	return nil
}

// committed returns the offsets of a group in all partitions of the topics, -1 where it has none.
func (c *cluster) committed(ctx context.Context, group string, topics map[string]topic) (map[partitionID]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	offsets, asked := map[partitionID]int64{}, kmsg.NewOffsetFetchRequestGroup()
	asked.Group = group
	for name, t := range topics {
		all := kmsg.OffsetFetchRequestGroupTopic{Topic: name}
		for n := range int32(t.partitions) {
			all.Partitions, offsets[partitionID{name, n}] = append(all.Partitions, n), -1
		}
		asked.Topics = append(asked.Topics, all)
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = append(req.Groups, asked)
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, fmt.Errorf("ask Kafka for the offsets of group %s: %w", group, err)
	}
	for _, g := range resp.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return nil, fmt.Errorf("group %s: %w", group, err)
		}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				if id := (partitionID{t.Topic, p.Partition}); p.ErrorCode == 0 && offsets[id] == -1 {
					offsets[id] = p.Offset
				}
			}
		}
	}
	return offsets, nil
}
