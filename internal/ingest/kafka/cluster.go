package kafka

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	errNoTopic       = errors.New("there is no topic")
	errTopicsChanged = errors.New("a topic was created, or deleted and created again")
)

// A topic is what the brokers say about one.
type topic struct {
	// id differs from that of a deleted topic of the same name, if the brokers have ids (Kafka 2.8).
	id         string
	partitions int
	// successor is set if this run has seen the deleted one.
	successor bool
}

// topicID writes an id as Kafka's tools do.
func topicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// partitionID names a partition.
type partitionID struct {
	topic  string
	number int32
}

// cluster asks the brokers about topics and offsets. It is for one goroutine at a time.
type cluster struct {
	client *kgo.Client
	names  []string
	log    *slog.Logger
	// known has each topic as it was seen last.
	known map[string]topic
	// policies, and the methods that only use client, are for any goroutine.
	policies policies
}

// topics returns the topics of the mapping that can be read, and an error about the first of the
// others. It reports how they have changed.
func (c *cluster) topics(ctx context.Context, h *health) (map[string]topic, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest() // it does not allow the creation of topics
	for _, name := range c.names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, fmt.Errorf("reach Kafka: %w", err)
	}
	answers := map[string]kmsg.MetadataResponseTopic{}
	for _, t := range resp.Topics {
		answers[orEmpty(t.Topic)] = t
	}
	found := map[string]topic{}
	for _, name := range c.names {
		t, answered := answers[name]
		switch {
		case !answered || t.ErrorCode == kerr.UnknownTopicOrPartition.Code:
			err = cmp.Or(err, fmt.Errorf("%w %q: create it, or correct topics in the mapping", errNoTopic, name))
		case t.ErrorCode != 0:
			err = cmp.Or(err, fmt.Errorf("topic %s: %w", name, kerr.ErrorForCode(t.ErrorCode)))
		default:
			if t.TopicID == [16]byte{} {
				sum := sha256.Sum256([]byte(orEmpty(resp.ClusterID) + "/" + name))
				t.TopicID = [16]byte(sum[:])
			}
			c.note(name, topic{id: topicID(t.TopicID), partitions: len(t.Partitions)}, h)
			found[name] = c.known[name]
		}
	}
	return found, err
}

func (c *cluster) note(name string, now topic, h *health) {
	before, known := c.known[name]
	now.successor = before.successor || known && before.id != now.id
	c.known[name] = now
	switch {
	case known && before.id != now.id:
		h.gap("the topic "+name+" was deleted and created again", "topic", name)
	case known && before.partitions < now.partitions:
		c.log.Warn("partitions were added: the records of an entity whose key moves to another partition may be read out of order",
			"topic", name, "before", before.partitions, "now", now.partitions)
	}
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// The times that stand for the ends of a partition in a request for offsets.
const (
	atEnd   = -1
	atStart = -2
)

// A span is the offsets that the log of a partition has: from start, and before end. Open transactions are before the end, so their
// records count as unread.
type span struct {
	start, end int64
	// first is the first offset at or after some time, or else the end.
	first int64
	// epoch grows whenever the partition gets another leader. It is -1 if the broker does not tell it.
	epoch int32
}

// spans returns the spans of some partitions, each for a time in Unix milliseconds, or for atStart.
func (c *cluster) spans(ctx context.Context, times map[partitionID]int64) (map[partitionID]span, error) {
	from, since, to := map[partitionID]int64{}, map[partitionID]int64{}, map[partitionID]int64{}
	for id, at := range times {
		from[id], to[id] = atStart, atEnd
		if at != atStart {
			since[id] = at
		}
	}
	starts, err := c.offsets(ctx, from)
	if err != nil {
		return nil, err
	}
	firsts, err := c.offsets(ctx, since)
	if err != nil {
		return nil, err
	}
	ends, err := c.offsets(ctx, to)
	if err != nil {
		return nil, err
	}
	spans := map[partitionID]span{}
	for id := range times {
		s := span{start: starts[id].Offset, first: starts[id].Offset, end: ends[id].Offset, epoch: ends[id].Epoch}
		if first, asked := firsts[id]; asked {
			s.first = first.Offset
		}
		if s.first < 0 {
			s.first = s.end
		}
		spans[id] = s
	}
	return spans, nil
}

// offsets returns for each partition the first offset at or after a time in Unix milliseconds, or -1 if there is none.
func (c *cluster) offsets(ctx context.Context, times map[partitionID]int64) (map[partitionID]kgo.EpochOffset, error) {
	if len(times) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for id, at := range times {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = id.number, at
		byTopic[id.topic] = append(byTopic[id.topic], p)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	for name, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: partitions})
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, fmt.Errorf("ask Kafka for offsets: %w", err)
	}
	offsets := map[partitionID]kgo.EpochOffset{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, fmt.Errorf("topic %s, partition %d: %w", t.Topic, p.Partition, err)
			}
			offsets[partitionID{t.Topic, p.Partition}] = kgo.EpochOffset{Epoch: p.LeaderEpoch, Offset: p.Offset}
		}
	}
	if len(offsets) < len(times) {
		return nil, errors.New("ask Kafka for offsets: the response lacks a partition")
	}
	return offsets, nil
}
