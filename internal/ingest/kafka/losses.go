package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/spexio/spex/internal/ingest/source"
)

// relocate moves a partition to the start of its log, which does not go on from what was read: either retention has removed the next
// records, or the log was truncated at an unknown offset.
func (s *session) relocate(ctx context.Context, id partitionID) error {
	spans, err := s.cluster.spans(ctx, map[partitionID]int64{id: atStart})
	if err != nil {
		return err
	}
	p, log := s.owned.partition(id), spans[id]
	start := kgo.EpochOffset{Epoch: -1, Offset: log.start}
	if p.next >= log.start {
		s.cutBack(id, min(p.next, log.end), start)
	} else {
		s.skipRemoved(id, log)
	}
	s.seek(id, p)
	return nil
}

// skipRemoved passes the offsets before the start of a log.
func (s *session) skipRemoved(id partitionID, log span) {
	p := s.owned.partition(id)
	onlyMarker := p.MarkerDue && log.end == p.next+1
	if p.next >= 0 && !onlyMarker && !p.Pulse.onlyBeats() {
		s.health.gap("Kafka removed records before they were read: lengthen the retention of the topic "+id.topic,
			"topic", id.topic, "partition", id.number, "from_offset", p.next, "records", log.start-p.next)
		if compacted, _ := s.cluster.policies.of(id.topic); compacted {
			p.Compacted, p.survivors = max(p.Compacted, log.end), nil
		}
	}
	p.next, p.epoch, p.MarkerDue = log.start, -1, false
}

// cutBack deals with a log that has lost the records from the offset kept on. The partition is read on from resume.
func (s *session) cutBack(id partitionID, kept int64, resume kgo.EpochOffset) {
	p := s.owned.partition(id)
	if !p.Pulse.onlyBeats() {
		s.health.gap("a partition of the topic "+id.topic+" has lost its end",
			"topic", id.topic, "partition", id.number, "read_to", p.next, "kept_to", kept, "resumes_at", resume.Offset)
	}
	p.Reused = reuse{From: kept, To: max(p.next, p.Reused.To), Count: p.Reused.Count + 1}
	p.next, p.epoch, p.MarkerDue = resume.Offset, resume.Epoch, false
}

// seek has the client fetch a partition from its next offset.
func (s *session) seek(id partitionID, p *partition) {
	s.client.SetOffsets(map[string]map[int32]kgo.EpochOffset{id.topic: {id.number: {Epoch: p.epoch, Offset: p.next}}})
}

// A reuse is the offsets from From and before To, at which Spex has stored records that a truncation has removed since. It would drop
// the new records there as read already, so these get positions between the last lost record and the offset To. If 5 to 7 were lost,
// the new 5, 6 and 7 all have the Offset 7, and rising indexes. All other records keep their positions.
type reuse struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Count is the number of truncations so far. It orders the records of two that have the same To.
	Count uint16 `json:"count"`
}

// reuseBits is how many bits of an index have the distance from reuse.From.
const reuseBits = 40

// position returns the position of the record at an offset.
func (r reuse) position(stream string, offset int64) source.Position {
	if offset < r.From || offset >= r.To {
		return source.Position{Stream: stream, Offset: uint64(offset)}
	}
	return source.Position{Stream: stream, Offset: uint64(r.To - 1), Index: uint64(r.Count)<<reuseBits | uint64(offset-r.From)}
}

// truncated reports whether a log has lost records before its committed offset. Only a log that has had another leader since the
// commit can have grown past that offset again.
func (c *cluster) truncated(ctx context.Context, committed map[partitionID]kgo.EpochOffset, spans map[partitionID]span) (bool, error) {
	byTopic := map[string][]kmsg.OffsetForLeaderEpochRequestTopicPartition{}
	for id, at := range committed {
		if at.Offset > spans[id].end {
			return true, nil
		}
		if at.Epoch >= 0 && at.Epoch < spans[id].epoch {
			p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
			p.Partition, p.LeaderEpoch = id.number, at.Epoch
			byTopic[id.topic] = append(byTopic[id.topic], p)
		}
	}
	if len(byTopic) == 0 {
		return false, nil
	}
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1 // a consumer
	for name, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: name, Partitions: partitions})
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return false, fmt.Errorf("ask Kafka where leader epochs end: %w", err)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return false, fmt.Errorf("topic %s, partition %d: %w", t.Topic, p.Partition, err)
			}
			if p.EndOffset >= 0 && p.EndOffset < committed[partitionID{t.Topic, p.Partition}].Offset {
				return true, nil
			}
		}
	}
	return false, nil
}
