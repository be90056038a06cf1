package kafka

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxKeys limits the keys that a partition remembers after compaction. Records of further ones all count as the first.
	maxKeys = 100_000
	// probeBytes is fetched at a time to see whether offsets still have their records.
	probeBytes = 256 << 10
)

// policies has whether topics are compacted, as far as the brokers tell. It is safe for concurrent use.
type policies struct {
	compacted sync.Map
	// refused is set once the log says that the settings cannot be read.
	refused sync.Once
}

// refresh asks for the settings of topics, and warns of those that have become compacted. Reading does not depend on it.
func (p *policies) refresh(ctx context.Context, client *kgo.Client, topics map[string]topic, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req := kmsg.NewPtrDescribeConfigsRequest()
	for name := range topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: []string{"cleanup.policy", "min.compaction.lag.ms", "delete.retention.ms"},
		})
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return // the other requests report an outage
	}
	for _, t := range resp.Resources {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			p.refused.Do(func() {
				log.Warn("whether the topic is compacted shows only when records are missing: give the user the right DescribeConfigs", "topic", t.ResourceName)
			})
		}
		settings := map[string]string{}
		for _, c := range t.Configs {
			settings[c.Name] = orEmpty(c.Value)
		}
		if policy := settings["cleanup.policy"]; policy != "" {
			compacted := strings.Contains(policy, "compact")
			if before, _ := p.compacted.Swap(t.ResourceName, compacted); compacted && before != true {
				log.Warn("the topic is compacted, so Kafka may remove changes before they are read: keep min.compaction.lag.ms above the longest outage of ingest, or set cleanup.policy to delete",
					"topic", t.ResourceName, "min.compaction.lag.ms", settings["min.compaction.lag.ms"], "delete.retention.ms", settings["delete.retention.ms"])
			}
		}
	}
}

// of reports whether a topic is compacted, and whether the brokers have told.
func (p *policies) of(topic string) (compacted, known bool) {
	policy, known := p.compacted.Load(topic)
	return policy == true, known
}

// survivors has the keys that a partition has had since the last offset that compaction has emptied.
type survivors map[uint64]struct{}

var keySeed = maphash.MakeSeed()

// first notes a key, and reports whether it is new.
func (s *survivors) first(key []byte) bool {
	hash := maphash.Bytes(keySeed, key)
	_, seen := (*s)[hash]
	if *s == nil {
		*s = survivors{}
	}
	if len(*s) < maxKeys {
		(*s)[hash] = struct{}{}
	}
	return !seen
}

// crossHole deals with the offsets without a record before r. If compaction has emptied them, any later record up to the present end
// of the partition may be all that is left of several with its key.
func (s *session) crossHole(ctx context.Context, p *partition, from int64, r *kgo.Record, fetched *kgo.FetchPartition) error {
	compacted, known := s.cluster.policies.of(r.Topic)
	switch {
	case known && !compacted && (r.Attrs.IsTransactional() || fetched.LogStartOffset > from): // an aborted transaction
		return nil
	case p.Compacted < fetched.HighWatermark:
		leader, _, err := s.client.PartitionLeader(r.Topic, r.Partition)
		if err != nil {
			return fmt.Errorf("topic %s, partition %d: %w", r.Topic, r.Partition, err)
		}
		if whole, err := s.cluster.hasAll(ctx, leader, partitionID{r.Topic, r.Partition}, s.topics[r.Topic], from, r.Offset); whole || err != nil {
			return err
		}
		if r.Offset >= p.Compacted {
			s.health.gap("compaction of the topic "+r.Topic+" has removed records before they were read: raise its min.compaction.lag.ms",
				"topic", r.Topic, "partition", r.Partition, "from_offset", from, "doubtful_until_offset", fetched.HighWatermark)
		}
	}
	p.Compacted, p.survivors = max(p.Compacted, fetched.HighWatermark), nil
	return nil
}

// hasAll reports whether each offset in a range still has a record. The client hides those of aborted transactions.
func (c *cluster) hasAll(ctx context.Context, leader int32, id partitionID, t topic, from, to int64) (bool, error) {
	for from < to {
		batches, err := c.batchesAt(ctx, leader, id, t, from)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			return false, nil
		} else if err != nil {
			return false, fmt.Errorf("look for missing records in topic %s, partition %d: %w", id.topic, id.number, err)
		}
		start := from
		// A batch begins with its offset and its length. The last one may be cut off.
		for from < to && len(batches) >= 12 {
			var b kmsg.RecordBatch
			size := 12 + int64(binary.BigEndian.Uint32(batches[8:]))
			if size > int64(len(batches)) {
				break
			}
			if b.ReadFrom(batches[:size]) != nil || b.Magic != 2 { // older formats have no transactions
				return false, nil
			}
			if end := b.FirstOffset + int64(b.LastOffsetDelta) + 1; end > from {
				if b.FirstOffset > from || b.NumRecords <= b.LastOffsetDelta {
					return false, nil
				}
				from = end
			}
			batches = batches[size:]
		}
		if from == start {
			return false, nil
		}
	}
	return true, nil
}

// batchesAt returns batches of records as a partition has them, committed or not.
func (c *cluster) batchesAt(ctx context.Context, leader int32, id partitionID, t topic, offset int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = id.number, offset, probeBytes
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.Topics = probeBytes, []kmsg.FetchRequestTopic{{Topic: id.topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	_, _ = base64.RawURLEncoding.Decode(req.Topics[0].TopicID[:], []byte(t.id)) // topicID has written it
	resp, err := req.RequestWith(ctx, c.client.Broker(int(leader)))
	switch {
	case err != nil:
		return nil, err
	case resp.ErrorCode != 0:
		return nil, kerr.ErrorForCode(resp.ErrorCode)
	case len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1:
		return nil, errors.New("the response of the broker lacks the partition")
	}
	p := resp.Topics[0].Partitions[0]
	return p.RecordBatches, kerr.ErrorForCode(p.ErrorCode)
}
