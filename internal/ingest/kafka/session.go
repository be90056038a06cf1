package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kerr"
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
	// told is how many gaps Spex is known to have heard of.
	told int
	// upstream belongs to the goroutine that watches.
	upstream upstream
}

// run reads until there is an error, and commits what is stored by then.
func (s *session) run(outer context.Context) error {
	s.owned, s.keyless = newOwnership(s.reader, s.cluster, s.topics, s.health), map[string]bool{}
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

// startTime is like start, as a time for cluster.spans.
func (r *reader) startTime() int64 {
	if r.since.IsZero() {
		return atStart
	}
	return r.since.UnixMilli()
}

func (s *session) options(life context.Context) []kgo.Opt {
	opts := append(s.connection,
		kgo.WithContext(life),
		kgo.WithHooks(&s.permission),
		kgo.ConsumeTopics(slices.Collect(maps.Keys(s.topics))...),
		kgo.ConsumeStartOffset(s.start()),
		// The client would leave an offset that the log lacks without a word, and an empty partition has no record to show that.
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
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
	s.mark(flush)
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
	wait, cancel := context.WithTimeout(ctx, s.pace) // a partition without records needs a mark too
	defer cancel()
	fetches := s.client.PollRecords(wait, pollRecords)
	defer s.client.AllowRebalance()
	defer s.mark(ctx)
	if idle := wait.Err(); idle != nil && fetches.Err0() == idle {
		return nil
	}
	// The client puts the news of a truncation after the records that it has fetched since.
	fetches.EachError(func(topic string, number int32, err error) {
		if loss, ok := errors.AsType[*kgo.ErrDataLoss](err); ok {
			s.cutBack(partitionID{topic, number}, loss.ResetTo, kgo.EpochOffset{Epoch: loss.ResetToEpoch, Offset: loss.ResetTo})
		}
	})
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

// mark has what was read committed once it is stored. Spex hears of a gap first, since a commit hides the gap from the next run.
func (s *session) mark(ctx context.Context) {
	stored := s.owned.mark()
	if gaps := s.health.gaps(); gaps > s.told {
		if s.sink.Flush(ctx) != nil {
			return // a later mark covers this one
		}
		s.told = gaps
	}
	s.sink.Mark(stored)
}

// take hands the fetched records of one partition to the sink.
func (s *session) take(ctx context.Context, topic string, fetched kgo.FetchPartition) error {
	if len(fetched.Records) == 0 {
		return nil
	}
	s.health.fetched()
	s.permission.granted.Store(true)
	id := partitionID{topic, fetched.Partition}
	p := s.owned.partition(id)
	if epoch := fetched.Records[0].LeaderEpoch; epoch >= 0 && epoch < p.epoch { // within one log, epochs never fall
		return s.relocate(ctx, id)
	}
	for _, r := range fetched.Records {
		before := p.memory
		if err := s.takeRecord(ctx, p, r, &fetched); err != nil {
			p.memory = before // the record will be read again
			return err
		}
		p.next, p.epoch = r.Offset+1, r.LeaderEpoch
		p.MarkerDue = r.Attrs.IsTransactional() && !r.Attrs.IsControl()
	}
	return nil
}

func (s *session) takeRecord(ctx context.Context, p *partition, r *kgo.Record, fetched *kgo.FetchPartition) error {
	if p.next >= 0 && r.Offset > p.next && !p.Pulse.onlyBeats() {
		if err := s.crossHole(ctx, p, p.next, r, fetched); err != nil {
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
		if s.config.hasOneTopic() {
			record.StreamKey = r.Key
		}
		return s.put(ctx, p, r.Offset, record)
	}
	return nil
}

func (s *session) put(ctx context.Context, p *partition, offset int64, record source.Record) error {
	record.Place = source.Place{Prefix: p.place, Number: offset}
	record.Position = p.Reused.position(p.stream, offset)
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
	case errors.As(err, &loss): // poll has dealt with it
	case errors.Is(err, kerr.OffsetOutOfRange):
		return s.relocate(ctx, id)
	case errors.As(err, &tooLarge):
		p := s.owned.partition(id)
		bad := source.Record{Err: fmt.Errorf("the batch of records from here to offset %d decompresses to more than %d MiB: let the producer write smaller batches",
			tooLarge.NextOffset-1, maxBatchBytes>>20)}
		if err := s.put(ctx, p, tooLarge.Offset, bad); err != nil {
			return err
		}
		p.next, p.epoch, p.MarkerDue = tooLarge.NextOffset, tooLarge.Epoch, false
		s.seek(id, p)
	case topic == "":
		return fmt.Errorf("read from Kafka: %w", err)
	default:
		return fmt.Errorf("read topic %s, partition %d: %w", topic, id.number, err)
	}
	return nil
}
