package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

const (
	// fetchBytes is asked of a broker at a time. The client asks again only when that has been
	// taken, which bounds the memory while Spex is away.
	fetchBytes = 2 << 20
	// maxBatchBytes limits what a batch of records may decompress to.
	maxBatchBytes = 64 << 20
	// pollRecords are handed to the sink while a rebalance has to wait.
	pollRecords = 1000
)

// A session is the life of one consuming client, which never takes up a topic that was created
// again. After an error that the client does not overcome by itself, a new session begins at the
// committed offsets.
type session struct {
	*reader
	cluster *cluster
	health  *health
	sink    source.Sink
	topics  map[string]topic

	client     *kgo.Client
	owned      *ownership
	permission permission
	// keyless has the topics about which a warning was logged.
	keyless map[string]bool
	// upstream belongs to the goroutine that watches.
	upstream upstream
}

// run reads until there is an error, and commits what is stored by then.
func (s *session) run(outer context.Context) error {
	s.owned, s.keyless = newOwnership(s.reader, s.topics, s.health), map[string]bool{}
	life, kill := context.WithCancel(context.WithoutCancel(outer))
	defer kill()
	var err error
	if s.client, err = kgo.NewClient(s.options(life)...); err != nil {
		return finalError{fmt.Errorf("make a client of Kafka: %w", err)}
	}
	ctx, stop := context.WithCancelCause(outer)
	var watcher sync.WaitGroup
	watcher.Go(func() { stop(s.watch(ctx)) })
	for ctx.Err() == nil {
		if err := s.poll(ctx); err != nil {
			stop(err)
		}
	}
	stop(nil)
	watcher.Wait()
	if !s.readOnly {
		s.leave(life)
	}
	kill()
	s.client.CloseAllowingRebalance()
	return context.Cause(ctx)
}

// start returns where a partition begins for which nothing is committed.
func (r *reader) start() kgo.Offset {
	if r.since.IsZero() {
		return kgo.NewOffset().AtStart()
	}
	return kgo.NewOffset().AfterMilli(r.since.UnixMilli())
}

func (s *session) options(life context.Context) []kgo.Opt {
	opts := append(s.connection,
		kgo.WithContext(life),
		kgo.WithHooks(&s.permission),
		kgo.ConsumeTopics(slices.Collect(maps.Keys(s.topics))...),
		kgo.ConsumeStartOffset(s.start()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// The marker that ends a transaction has an offset. Unless that is committed too, a lag remains.
		kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(fetchBytes),
		kgo.MaxDecompressBatchBytes(maxBatchBytes),
		// Partitions that are assigned while a fetch waits are read only after it.
		kgo.FetchMaxWait(s.pace/2),
		kgo.MetadataMinAge(s.pace),
	)
	if s.readOnly {
		s.owned.takeAll()
		return opts
	}
	return append(opts,
		kgo.ConsumerGroup(s.config.Group),
		kgo.SessionTimeout(s.config.SessionTimeout),
		kgo.HeartbeatInterval(min(s.config.SessionTimeout/4, s.pace)),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(s.owned.assigned),
		kgo.OnOffsetsFetched(s.owned.fetched),
		kgo.AdjustFetchOffsetsFn(s.owned.adjust),
		kgo.OnPartitionsRevoked(s.owned.revoked),
		kgo.OnPartitionsLost(s.owned.lost),
	)
}

// leave commits what Spex stores in time, and hands the partitions to the other copies.
func (s *session) leave(life context.Context) {
	flush, cancel := context.WithTimeout(life, requestTimeout)
	defer cancel()
	_ = s.sink.Flush(flush) // what is not stored is not committed, and so is read again
	ctx, cancel := context.WithTimeout(life, requestTimeout)
	defer cancel()
	if err := s.owned.commit(ctx, s.client); err != nil {
		s.log.Warn("the last offsets are not committed: their records will be read again, and count once", "error", err)
	}
	s.owned.dropAll()
	_ = s.client.LeaveGroupContext(ctx) // otherwise the session timeout removes this member
}

// poll hands the next records to the sink. The partitions keep their owner meanwhile.
func (s *session) poll(ctx context.Context) error {
	fetches := s.client.PollRecords(ctx, pollRecords)
	defer s.client.AllowRebalance()
	defer func() { s.sink.Mark(s.owned.mark()) }()
	for _, fetch := range fetches {
		for _, t := range fetch.Topics {
			if t.TopicID != [16]byte{} && topicID(t.TopicID) != s.topics[t.Topic].id {
				return errTopicsChanged
			}
			for _, p := range t.Partitions {
				if err := s.take(ctx, t.Topic, p); err != nil {
					return err
				}
				if err := s.overcome(ctx, t.Topic, p); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// take hands the fetched records of one partition to the sink.
func (s *session) take(ctx context.Context, topic string, fetched kgo.FetchPartition) error {
	if len(fetched.Records) == 0 {
		return nil
	}
	s.health.fetched()
	s.permission.granted.Store(true)
	p := s.owned.partition(partitionID{topic, fetched.Partition})
	// Compaction and aborted transactions leave holes too, but they do not move the start of the log.
	switch next, first := p.next.Load(), fetched.Records[0].Offset; {
	case p.Pulse.onlyBeats():
	case p.behind.Swap(false) && fetched.LogStartOffset > 0 && (s.since.IsZero() || first <= fetched.LogStartOffset):
		s.health.gap("Kafka has removed the oldest records of the topic "+topic+", and Spex may have lost some of them", "topic", topic, "partition", fetched.Partition, "first_offset", first)
	case next >= 0 && first > next && fetched.LogStartOffset > next:
		s.health.gap("Kafka removed records before they were read: lengthen the retention of the topic "+topic,
			"topic", topic, "partition", fetched.Partition, "from_offset", next, "records", fetched.LogStartOffset-next)
	case first < next:
		s.health.gap("a partition of the topic "+topic+" has lost its end, and is read again from its start",
			"topic", topic, "partition", fetched.Partition, "expected_offset", next)
	}
	for _, r := range fetched.Records {
		before := p.memory
		if err := s.takeRecord(ctx, p, r, &fetched); err != nil {
			p.memory = before // the record will be read again
			return err
		}
		p.next.Store(r.Offset + 1)
	}
	return nil
}

func (s *session) takeRecord(ctx context.Context, p *partition, r *kgo.Record, fetched *kgo.FetchPartition) error {
	if next := p.next.Load(); next >= 0 && r.Offset > next && !p.Pulse.onlyBeats() {
		if err := s.crossHole(ctx, p, next, r, fetched); err != nil {
			return err
		}
	}
	if r.Attrs.IsControl() {
		return nil
	}
	s.checkKey(r)
	if r.Offset >= p.Compacted {
		p.survivors = nil
	}
	p.afterGap = r.Offset < p.Compacted && r.Key != nil && p.survivors.first(r.Key)
	if record, ok := s.open.record(r, &p.trail); ok {
		if record.Err != nil {
			record.Unreadable = xxhash.Sum64(fmt.Appendln(nil, p.stream, r.Offset, r.Timestamp.UnixMilli(), xxhash.Sum64(r.Value)))
		}
		return s.put(ctx, p, r.Offset, record)
	}
	return nil
}

func (s *session) put(ctx context.Context, p *partition, offset int64, record source.Record) error {
	record.Place = source.Place{Prefix: p.place, Number: offset}
	record.Position = source.Position{Stream: p.stream, Offset: uint64(offset)}
	if err := s.sink.Put(ctx, record); err != nil {
		return finalError{err} // if ctx has ended, run returns its cause instead
	}
	return nil
}

func (s *session) checkKey(r *kgo.Record) {
	if r.Key == nil && !s.keyless[r.Topic] && s.topics[r.Topic].partitions > 1 {
		s.keyless[r.Topic] = true
		s.log.Warn("a record has no key: unless the records of an entity share a partition, they are read out of order, and deviate",
			"topic", r.Topic, "partition", r.Partition, "offset", r.Offset)
	}
}

// overcome deals with the error of a fetch, and returns it if the session cannot go on.
func (s *session) overcome(ctx context.Context, topic string, fetched kgo.FetchPartition) error {
	var (
		group    *kgo.ErrGroupSession
		loss     *kgo.ErrDataLoss
		tooLarge *kgo.ErrDecompressTooLarge
	)
	id := partitionID{topic, fetched.Partition}
	switch err := fetched.Err; {
	case err == nil || ctx.Err() != nil:
		return nil
	case errors.As(err, &group):
		err = fmt.Errorf("join the group %s: %w", s.config.Group, group.Err)
		if remedy(err) != "" {
			return err
		}
		s.owned.setMembership(false, err) // the client joins again
	case errors.As(err, &loss):
		s.health.gap("a partition of the topic "+topic+" has lost its end", "topic", topic, "partition", id.number, "read_to", loss.ConsumedTo, "kept_to", loss.ResetTo)
		s.owned.partition(id).next.Store(loss.ResetTo)
	case errors.As(err, &tooLarge):
		p := s.owned.partition(id)
		bad := source.Record{Err: fmt.Errorf("the batch of records from here to offset %d decompresses to more than %d MiB: let the producer write smaller batches",
			tooLarge.NextOffset-1, maxBatchBytes>>20)}
		if err := s.put(ctx, p, tooLarge.Offset, bad); err != nil {
			return err
		}
		p.next.Store(tooLarge.NextOffset)
		s.client.SetOffsets(map[string]map[int32]kgo.EpochOffset{topic: {id.number: {Epoch: tooLarge.Epoch, Offset: tooLarge.NextOffset}}})
	case topic == "":
		return fmt.Errorf("read from Kafka: %w", err)
	default:
		return fmt.Errorf("read topic %s, partition %d: %w", topic, id.number, err)
	}
	return nil
}
