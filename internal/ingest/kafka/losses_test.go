package kafka

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/spexio/spex/internal/ingest/source"
)

// commit sets the group's offset in partition 0.
func (b *broker) commit(at kgo.EpochOffset, note string) {
	b.t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = "spex-test"
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "jobs", TopicID: b.TopicInfo("jobs").TopicID,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: at.Offset, LeaderEpoch: at.Epoch, Metadata: &note}}}}
	_, err := req.RequestWith(b.t.Context(), b.client())
	must(b.t, err)
	b.awaitCommitted(at.Offset)
}

// expire removes all records of partition 0.
func (b *broker) expire() {
	b.t.Helper()
	must(b.t, b.DeleteRecords("jobs", 0, b.PartitionInfo("jobs", 0).HighWatermark))
}

// catchUp runs a copy until its watermark has moved and the group is at the end of partition 0. It returns the records.
func (b *broker) catchUp(config Config, gaps int) []source.Record {
	b.t.Helper()
	c := remembering(b.t, config)
	c.awaitReached(time.Now())
	c.awaitStatus(source.Status{Gaps: gaps})
	b.awaitCommitted(b.PartitionInfo("jobs", 0).HighWatermark)
	c.stop()
	if c.status.Gaps != gaps {
		b.t.Fatalf("%d gaps in the end, want %d", c.status.Gaps, gaps)
	}
	return c.records
}

// wantGapBeforeProgress runs a copy whose gap Spex does not hear of. Neither the commit nor the watermark may move.
func (b *broker) wantGapBeforeProgress() {
	b.t.Helper()
	before := b.GroupInfo("spex-test").Commits["jobs"][0]
	c := prepare(b.t)
	c.deaf = true
	c.start(b.config(), source.Options{Destination: into{name: "spex"}})
	c.awaitLog("gap: ")
	c.wantReachedBy(time.Time{})
	c.stop()
	if after := b.GroupInfo("spex-test").Commits["jobs"][0]; after != before {
		b.t.Fatalf("the commit has moved from %+v to %+v", before, after)
	}
}

// wantRisingPositions fails if Spex would drop one of the records as read already.
func wantRisingPositions(t *testing.T, records []source.Record) {
	t.Helper()
	for i := 1; i < len(records); i++ {
		a, b := records[i-1].Position, records[i].Position
		if a.Stream != b.Stream || cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Index, b.Index)) >= 0 {
			t.Fatalf("%v has the position %v, after %v", records[i].Place, b, a)
		}
	}
}

func TestRetentionEmptiesAPartition(t *testing.T) {
	for name, c := range map[string]struct {
		before    int
		compacted bool
	}{"after records": {3, false}, "that has had no record": {0, false}, "of a compacted topic": {3, true}} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1)
			if c.compacted {
				b.compacted()
			}
			b.produce(jobs(0, c.before)...)
			first := remembering(t, b.config())
			first.awaitRecords(c.before)
			first.awaitStatus(source.Status{})
			first.stop()
			b.produce(jobs(0, 2)...)
			b.expire()

			b.wantGapBeforeProgress()
			b.catchUp(b.config(), 1)
			b.catchUp(b.config(), 0)
			b.produce(jobs(0, 1)...)
			if records := b.catchUp(b.config(), 0); len(records) != 1 {
				t.Errorf("read %+v", records)
			}
		})
	}
}

func TestRetentionOvertakesARunningCopy(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 2)...)
	c := consume(t, b.config())
	b.awaitCommitted(2)
	away := b.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.KafkaStorageError, Count: -1})
	eventually(t, "fetches fail", func() bool { return away.Hits() > 0 })
	b.produce(jobs(0, 2)...)
	produced := time.Now()
	b.expire()
	c.wantReachedBy(produced)
	away.Remove()
	b.awaitCommitted(4)
	c.awaitReached(time.Now())
	b.produce(jobs(0, 1)...)
	c.awaitOffsets(0, 1, 4)
	c.awaitStatus(source.Status{Gaps: 1})
}

func TestRetentionOfFetchedRecordsIsNoGap(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 3)...)
	c := prepare(t).spexAway(1).start(b.config(), source.Options{})
	c.awaitRecords(1)
	b.expire()
	c.awaitChecks()
	c.spexBack()
	c.awaitOffsets(0, 1, 2)
	c.awaitReached(time.Now())
	c.awaitStatus(source.Status{})
}

func TestRemovalsThatAreNoGap(t *testing.T) {
	for name, before := range map[string]func(*broker){
		"of records that were read": func(b *broker) {
			b.produce(jobs(0, 3)...)
			b.catchUp(b.config(), 0)
			b.expire()
		},
		"before the group began": func(b *broker) {
			b.produce(jobs(0, 3)...)
			b.expire()
		},
		"by compaction, before the group began": func(b *broker) {
			b.compacted()
			b.produceEach(jobs(0, 3)...)
			b.Compact()
		},
		"by compaction, of records that were read": func(b *broker) {
			b.compacted()
			b.produceEach(jobs(0, 3)...)
			b.catchUp(b.config(), 0)
			b.Compact()
		},
		"of a transaction that was read": func(b *broker) {
			b.transact()
			b.catchUp(b.config(), 0)
			b.expire()
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1)
			before(b)
			b.catchUp(b.config(), 0)
			b.produce(jobs(0, 1)...)
			b.catchUp(b.config(), 0)
		})
	}
}

// transact commits a transaction with one record.
func (b *broker) transact() {
	producer := b.client(kgo.TransactionalID("shop"))
	must(b.t, producer.BeginTransaction())
	must(b.t, producer.ProduceSync(b.t.Context(), jobs(0, 1)...).FirstErr())
	must(b.t, producer.EndTransaction(b.t.Context(), kgo.TryCommit))
}

// A copy stops between the last record of a transaction and its marker, since a poll has room only for the records.
func TestRetentionOfAnUnreadMarker(t *testing.T) {
	for name, unread := range map[string]int{"alone": 0, "and a record": 1} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1)
			b.produce(jobs(0, pollRecords-1)...)
			b.transact()
			c := prepare(t)
			c.awayAfter = pollRecords
			c.start(b.config(), source.Options{Destination: into{name: "spex"}})
			b.awaitCommitted(pollRecords)
			c.stop()
			b.produce(jobs(0, unread)...)
			b.expire()
			b.catchUp(b.config(), unread)
		})
	}
}

func TestRestoreFindsAnEmptyPartition(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 2)...)
	b.catchUp(b.config(), 0)
	b.expire()
	for _, gaps := range []int{1, 0} {
		c := prepare(t).start(b.config(), source.Options{Destination: into{"restored", source.Behind}})
		c.awaitStatus(source.Status{Gaps: gaps})
		c.stop()
	}
}

// withoutTopicIDs lets a test replace the log of a partition unnoticed.
var withoutTopicIDs = kfake.MaxVersions(kversion.V2_7_0())

// elect gives partition 0 a log with so many records in each leader epoch. The group keeps its commit.
func (b *broker) elect(epochs ...int) {
	b.t.Helper()
	was := b.GroupInfo("spex-test").Commits["jobs"][0]
	must(b.t, b.DeleteTopic("jobs"))
	must(b.t, b.CreateTopic("jobs", 1, nil))
	b.fill(epochs...)
	b.commit(kgo.EpochOffset{Epoch: was.LeaderEpoch, Offset: was.Offset}, was.Metadata)
}

func (b *broker) fill(epochs ...int) {
	for i, n := range epochs {
		if i > 0 {
			b.ShufflePartitionLeaders()
		}
		b.produce(jobs(0, n)...)
	}
}

func offsetsOf(records []source.Record) (offsets []int64) {
	for _, r := range records {
		offsets = append(offsets, r.Place.Number)
	}
	return offsets
}

func TestTruncationWhileStopped(t *testing.T) {
	for name, c := range map[string]struct {
		// before and after have the number of records in each leader epoch.
		before, after []int
		// again are the offsets of surviving records that are read again, and fresh those of the new ones.
		again, fresh []int64
		// epochless is set for a commit as v0.7.0 makes it.
		epochless bool
	}{
		"the log is shorter":                 {before: []int{5}, after: []int{2, 1}, fresh: []int64{2}},
		"the log is as long":                 {before: []int{5}, after: []int{2, 3}, fresh: []int64{2, 3, 4}},
		"the log is longer":                  {before: []int{5}, after: []int{2, 5}, fresh: []int64{2, 3, 4, 5, 6}},
		"the log is empty":                   {before: []int{5}, after: []int{0, 0}},
		"the leader cannot tell where":       {before: []int{5}, after: []int{2, 0}, again: []int64{0, 1}},
		"the commit has no epoch":            {before: []int{5}, after: []int{2, 0}, again: []int64{0, 1}, epochless: true},
		"a former leader is back, with more": {before: []int{1, 1}, after: []int{3, 0, 1}, again: []int64{0, 1}, fresh: []int64{2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1, withoutTopicIDs)
			b.fill(c.before...)
			stored := b.catchUp(b.config(), 0)
			if was := b.GroupInfo("spex-test").Commits["jobs"][0]; c.epochless {
				b.commit(kgo.EpochOffset{Epoch: -1, Offset: was.Offset}, was.Metadata)
			}
			b.elect(c.after...)

			b.wantGapBeforeProgress()
			records := b.catchUp(b.config(), 1)
			if got, want := offsetsOf(records), slices.Concat(c.again, c.fresh); !slices.Equal(got, want) {
				t.Fatalf("read the offsets %v, want %v", got, want)
			}
			for i := range c.again {
				if records[i].Position != stored[i].Position {
					t.Errorf("offset %d has moved from %v to %v, and counts twice", i, stored[i].Position, records[i].Position)
				}
			}
			b.produce(jobs(0, 6)...)
			later := b.catchUp(b.config(), 0)
			wantRisingPositions(t, slices.Concat(stored, records[len(c.again):], later))
			if last := later[5]; last.Position.Offset != uint64(last.Place.Number) || last.Position.Index != 0 {
				t.Errorf("%v, which was never reused, has the position %v", last.Place, last.Position)
			}
		})
	}
}

func TestTwoTruncationsAndARestore(t *testing.T) {
	b := newBroker(t, 1, withoutTopicIDs)
	b.fill(6)
	stored := b.catchUp(b.config(), 0)
	b.elect(2, 3)
	stored = append(stored, b.catchUp(b.config(), 1)...)
	b.elect(2, 1, 2)
	last := b.catchUp(b.config(), 1)
	wantRisingPositions(t, append(stored, last...))

	restored := prepare(t).start(b.config(), source.Options{Destination: into{"restored", source.Behind}})
	if again := restored.awaitRecords(5)[4]; again.Position != last[1].Position {
		t.Errorf("read again at %v, first at %v", again.Position, last[1].Position)
	}
}

func TestAnotherLeaderIsNoGap(t *testing.T) {
	for name, epochless := range map[string]bool{"with an epoch": false, "with a commit of v0.7.0": true} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1)
			b.fill(3)
			b.catchUp(b.config(), 0)
			if epochless {
				b.commit(kgo.EpochOffset{Epoch: -1, Offset: 3}, destinationNote+topicID(b.TopicInfo("jobs").TopicID)+"\nspex\n{}")
			}
			b.ShufflePartitionLeaders()
			b.catchUp(b.config(), 0)
			b.produce(jobs(0, 1)...)
			records := b.catchUp(b.config(), 0)
			if len(records) != 1 || records[0].Position.Offset != 3 || records[0].Position.Index != 0 {
				t.Errorf("read %+v", records)
			}
		})
	}
}
