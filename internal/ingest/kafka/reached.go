package kafka

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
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
//
// With Debezium, the time is that up to which the connector has read. It counts only from the next look on: a heartbeat may overtake
// changes in other partitions, and the first heartbeat after a stall may precede the backlog.
func (s *session) chase(ctx context.Context, g *goal, topics map[string]topic) error {
	at := time.Now()
	committed, pulses, err := s.cluster.committed(ctx, s.config.Group, topics)
	if err != nil {
		return err
	}
	s.followed.note(ctx, topics, committed)
	unread, spans, err := s.unread(ctx, committed)
	if err != nil {
		return err
	}
	if truncated, err := s.cluster.truncated(ctx, committed, spans); truncated || err != nil {
		return err // the owner of the partition commits anew once Spex knows of the gap
	}
	ends := map[partitionID]int64{}
	for id, n := range unread {
		if n > 0 {
			ends[id] = spans[id].end
		}
	}
	maps.DeleteFunc(g.ends, func(id partitionID, end int64) bool { return ends[id]-unread[id] >= end || unread[id] == 0 })
	if s.config.OfRows() {
		s.upstream.hear(pulses, at)
		at = s.upstream.until(at)
	}
	switch {
	case len(ends) == 0 && !s.config.OfRows():
		source.Reached(s.sink, at, true)
	case len(g.ends) > 0:
		return nil
	case !g.at.IsZero():
		source.Reached(s.sink, earlier(g.at, at), true)
	}
	*g = goal{at, ends}
	return nil
}

// committed returns the offsets of a group in all partitions of the topics, -1 where it has none, and the pulses in their notes.
func (c *cluster) committed(
	ctx context.Context, group string, topics map[string]topic,
) (_ map[partitionID]kgo.EpochOffset, pulses []pulse, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	offsets, asked := map[partitionID]kgo.EpochOffset{}, kmsg.NewOffsetFetchRequestGroup()
	asked.Group = group
	for name, t := range topics {
		all := kmsg.OffsetFetchRequestGroupTopic{Topic: name}
		for n := range int32(t.partitions) {
			all.Partitions, offsets[partitionID{name, n}] = append(all.Partitions, n), unknown
		}
		asked.Topics = append(asked.Topics, all)
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = append(req.Groups, asked)
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, nil, fmt.Errorf("ask Kafka for the offsets of group %s: %w", group, err)
	}
	for _, g := range resp.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return nil, nil, fmt.Errorf("group %s: %w", group, err)
		}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				if id := (partitionID{t.Topic, p.Partition}); p.ErrorCode == 0 && offsets[id] == unknown {
					offsets[id] = kgo.EpochOffset{Epoch: p.LeaderEpoch, Offset: p.Offset}
					pulses = append(pulses, pulseIn(orEmpty(p.Metadata)))
				}
			}
		}
	}
	return offsets, pulses, nil
}
