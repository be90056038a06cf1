package kafka

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/long"
)

func TestCommitsOnlyWhatIsStored(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 2)...)
	first := consume(t, b.config())
	b.awaitCommitted(2)
	first.spexAway(100)
	b.produce(jobs(0, 3)...)
	records := first.awaitOffsets(0, 1, 2, 3, 4)
	first.awaitStatus(source.Status{Lag: 3})
	first.awaitChecks()
	if first.stop(); !errors.Is(first.err, context.Canceled) || b.committed() != 2 {
		t.Fatalf("ended by %v with %d committed, want 2", first.err, b.committed())
	}
	if place := records[3].Place.String(); place != "topic jobs, partition 0, offset 3" {
		t.Errorf("the place is %q", place)
	}

	second := consume(t, b.config())
	if again := second.awaitOffsets(2, 3, 4); !reflect.DeepEqual(again, records[2:]) {
		t.Errorf("read again as\n%v, first as\n%v", again, records[2:])
	}
	if second.stop(); b.committed() != 5 {
		t.Errorf("%d are committed after a stop, want 5", b.committed())
	}
}

func TestFetchesLittleWhileSpexIsAway(t *testing.T) {
	b := newBroker(t, 1)
	const n = 20
	value := []byte(`{"x":"` + strings.Repeat("x", 400<<10) + `"}`)
	producer := b.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range n {
		must(t, producer.ProduceSync(t.Context(), &kgo.Record{Value: value}).FirstErr())
	}
	var furthest atomic.Int64
	b.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Count: -1, When: func(req kmsg.Request) bool {
		for _, topic := range req.(*kmsg.FetchRequest).Topics {
			furthest.Store(topic.Partitions[0].FetchOffset)
		}
		return false
	}})
	c := prepare(t).spexAway(1).start(b.config(), source.Options{})
	c.awaitRecords(1)
	c.awaitStatus(source.Status{Lag: n})
	c.awaitChecks()
	if got := furthest.Load(); got*int64(len(value)) > fetchBytes {
		t.Errorf("fetched from offset %d while the second record waits", got)
	}
	c.spexBack()
	b.awaitCommitted(n)
}

func TestCopiesShareThePartitions(t *testing.T) {
	b := newBroker(t, 2)
	first := consume(t, b.config())
	b.produce(append(jobs(0, 2), jobs(1, 2)...)...)
	first.awaitRecords(4)
	second := consume(t, b.config())
	eventually(t, "each copy has a partition", func() bool {
		g := b.GroupInfo("spex-test")
		return g.State == "Stable" && len(g.Members) == 2 && g.Members[0].NumAssigned() == 1 && g.Members[1].NumAssigned() == 1
	})
	b.produce(append(jobs(0, 1), jobs(1, 1)...)...)
	if mine, other := first.awaitRecords(5)[4], second.awaitOffsets(2)[0]; mine.Position.Stream == other.Position.Stream {
		t.Errorf("both copies read %s", mine.Position.Stream)
	}
	first.stop()
	b.produce(append(jobs(0, 1), jobs(1, 1)...)...)
	second.awaitOffsets(2, 3, 3)
	b.awaitCommitted(8)
}

func TestSpareCopyStandsBy(t *testing.T) {
	b := newBroker(t, 1)
	first := consume(t, b.config())
	first.awaitStatus(source.Status{})
	second := consume(t, b.config())
	second.awaitStatus(source.Status{Standby: true})
	first.stop()
	second.awaitStatus(source.Status{})
	b.produce(jobs(0, 1)...)
	second.awaitOffsets(0)
}

// A commit can fail in a rebalance, whatever the client does: twmb/franz-go#409.
func TestRefusedCommitsAreRepeated(t *testing.T) {
	b := newBroker(t, 1)
	commits := []kmsg.Key{kmsg.OffsetCommit}
	rebalance := b.Fault(kfake.Fault{Keys: commits, Err: kerr.RebalanceInProgress, Count: -1})
	b.produce(jobs(0, 2)...)
	c := consume(t, b.config())
	eventually(t, "commits are refused", func() bool { return rebalance.Hits() > 2 })
	c.awaitStatus(source.Status{})
	forbidden := b.Fault(kfake.Fault{Keys: commits, Err: kerr.GroupAuthorizationFailed, Count: -1})
	rebalance.Remove()
	c.awaitOutage("commit the offsets of the group spex-test")
	forbidden.Remove()
	b.awaitCommitted(2)
	c.awaitStatus(source.Status{})
}

func TestExpelledCopyJoinsAgain(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 2)...)
	c := prepare(t).spexAway(100).start(b.config(), source.Options{})
	c.awaitOffsets(0, 1)
	b.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Heartbeat}, Err: kerr.IllegalGeneration})
	c.awaitOffsets(0, 1, 0, 1)
	c.spexBack()
	b.awaitCommitted(2)
	c.awaitStatus(source.Status{})
}

func TestReadsOnlyCommittedTransactions(t *testing.T) {
	b := newBroker(t, 1)
	producer := b.client(kgo.TransactionalID("shop"))
	begin := func() {
		must(t, producer.BeginTransaction())
		must(t, producer.ProduceSync(t.Context(), jobs(0, 2)...).FirstErr())
	}
	begin()
	must(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	begin()
	c := consume(t, b.config())
	b.awaitCommitted(3) // the aborted records and their marker
	c.awaitStatus(source.Status{Lag: 2})
	c.wantReachedBy(time.Time{})
	c.awaitOffsets()
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	c.awaitOffsets(3, 4)
	b.awaitCommitted(6)
	c.awaitStatus(source.Status{})
	c.awaitReached(time.Now())
}

func TestPoisonAndTombstones(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 1)[0], &kgo.Record{Key: []byte("j")}, &kgo.Record{Value: []byte("{oops")}, jobs(0, 1)[0])
	stopping := prepare(t)
	stopping.refuse = errors.New("a bad record")
	if err := stopping.start(b.config(), source.Options{}).end(); err != stopping.refuse || b.committed() != 2 {
		t.Fatalf("ended by %v with %d committed, want the sink's error and 2", err, b.committed())
	}
	if records := consume(t, b.config()).awaitOffsets(2, 3); records[0].Err == nil || records[1].Err != nil {
		t.Errorf("read %+v", records)
	}
	b.awaitCommitted(4)
}

func TestBatchThatDecompressesTooFar(t *testing.T) {
	long.OnlyOnce(t)
	b := newBroker(t, 1, kfake.BrokerConfigs(map[string]string{"message.max.bytes": "100000000"}))
	producer := b.client(kgo.ProducerBatchMaxBytes(90<<20), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	must(t, producer.ProduceSync(t.Context(), &kgo.Record{Value: bytes.Repeat([]byte{' '}, maxBatchBytes+1)}).FirstErr())
	b.produce(jobs(0, 1)...)
	if bad := consume(t, b.config()).awaitOffsets(0, 1)[0]; bad.Err == nil || !strings.Contains(bad.Err.Error(), "more than 64 MiB") {
		t.Errorf("read %+v", bad)
	}
	b.awaitCommitted(2)
}

func TestRetentionIsAGap(t *testing.T) {
	for name, opts := range map[string][]kfake.Opt{"newest brokers": nil, "brokers without topic ids": {kfake.MaxVersions(kversion.V2_7_0())}} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1, opts...)
			b.produce(jobs(0, 3)...)
			must(t, b.DeleteRecords("jobs", 0, 1))
			first := consume(t, b.config())
			first.awaitOffsets(1, 2)
			first.awaitStatus(source.Status{}) // what was gone before the first start is no gap
			first.stop()

			b.produce(jobs(0, 4)...)
			must(t, b.DeleteRecords("jobs", 0, 5))
			second := consume(t, b.config())
			second.awaitOffsets(5, 6)
			second.awaitStatus(source.Status{Gaps: 1})
			second.awaitLog("topic=jobs partition=0 from_offset=3 records=2")
		})
	}
}

// A new leader says that it has less than was read.
func TestLostEndIsAGap(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 3)...)
	c := consume(t, b.config())
	b.awaitCommitted(3)
	b.ControlKey(int16(kmsg.OffsetForLeaderEpoch), func(req kmsg.Request) (kmsg.Response, error, bool) {
		b.KeepControl()
		resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
		resp.Topics = []kmsg.OffsetForLeaderEpochResponseTopic{{Topic: "jobs", Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{{EndOffset: 2}}}}
		return resp, nil, true
	})
	b.ShufflePartitionLeaders()
	wantRisingPositions(t, c.awaitOffsets(0, 1, 2, 2))
	c.awaitStatus(source.Status{Gaps: 1})
	c.awaitLog("read_to=3 kept_to=2")
}

func TestRecreatedTopic(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 2)...)
	c := consume(t, b.config())
	b.awaitCommitted(2)
	must(t, b.DeleteTopic("jobs"))
	c.awaitOutage(`there is no topic "jobs"`)
	must(t, b.CreateTopic("jobs", 1, nil))
	b.produce(jobs(0, 3)...)
	if records := c.awaitOffsets(0, 1, 0, 1, 2); records[0].Position.Stream == records[2].Position.Stream {
		t.Errorf("both topics are the stream %s, so Spex would drop the new records", records[0].Position.Stream)
	}
	c.awaitStatus(source.Status{Gaps: 1})
	b.awaitCommitted(3)
}

func TestCommitsThatDoNotFitTheLog(t *testing.T) {
	for name, commit := range map[string]struct {
		offset int64
		note   string
	}{"of a deleted topic": {2, commitNote + "another"}, "beyond the end": {9, ""}} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1)
			b.produce(jobs(0, 3)...)
			b.commit(kgo.EpochOffset{Epoch: -1, Offset: commit.offset}, commit.note)
			c := consume(t, b.config())
			c.awaitOffsets(0, 1, 2)
			c.awaitStatus(source.Status{Gaps: 1})
			b.awaitCommitted(3)
			if note := b.GroupInfo("spex-test").Commits["jobs"][0].Metadata; note != commitNote+topicID(b.TopicInfo("jobs").TopicID) {
				t.Errorf("the commit has the note %q", note)
			}
		})
	}
}

func TestOutagesOfKafka(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 1)...)
	b.setCut(true)
	c := consume(t, b.config())
	for n := range 2 { // at the start, and while it reads
		c.awaitOutage("Kafka")
		b.setCut(false)
		b.produce(jobs(0, 1)...)
		b.awaitCommitted(int64(n + 2))
		c.awaitStatus(source.Status{})
		b.setCut(n == 0)
	}
	c.awaitOffsets(0, 1, 2)
}

func TestTopicsAndPartitionsThatComeLater(t *testing.T) {
	b := newBroker(t, 1, kfake.AllowAutoTopicCreation())
	config := b.config()
	config.Topics = append(config.Topics, "late")
	b.produce(jobs(0, 1)...)
	c := consume(t, config)
	c.awaitOutage(`there is no topic "late"`)
	b.awaitCommitted(1)
	must(t, b.CreateTopic("late", 2, nil))
	b.produce(&kgo.Record{Topic: "late", Value: []byte("{}")})
	c.awaitOffsets(0, 0)
	c.awaitLog("a record has no key")
	c.awaitStatus(source.Status{})

	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "jobs", Count: 2}}
	_, err := req.RequestWith(t.Context(), b.client())
	must(t, err)
	b.produce(jobs(1, 1)...)
	c.awaitLog("partitions were added")
	c.awaitOffsets(0, 0, 0)
}

func TestSince(t *testing.T) {
	b := newBroker(t, 2)
	config := b.config()
	since := time.Now().Add(-time.Hour).Truncate(time.Second)
	config.Since = since.Format(time.RFC3339)
	for i, r := range append(jobs(1, 1), jobs(0, 3)...) {
		r.Timestamp = since.Add(time.Duration(i-2) * time.Minute)
		b.produce(r)
	}
	c := prepare(t).spexAway(100).start(config, source.Options{})
	if first := c.awaitOffsets(1, 2)[0]; !first.Time.Equal(since) {
		t.Errorf("the first record is from %v, want %v", first.Time, config.Since)
	}
	c.awaitStatus(source.Status{Lag: 2})
}

func TestReadOnlyLeavesNoTrace(t *testing.T) {
	b := newBroker(t, 1)
	groupCalls := b.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.FindCoordinator, kmsg.JoinGroup, kmsg.OffsetCommit}, Observe: true, Count: -1})
	b.produce(jobs(0, 2)...)
	c := prepare(t).start(b.config(), source.Options{ReadOnly: true})
	c.awaitOffsets(0, 1)
	c.awaitStatus(source.Status{})
	c.awaitChecks()
	if c.stop(); groupCalls.Hits() > 0 || b.GroupInfo("spex-test") != nil {
		t.Errorf("%d calls about groups, and the group is %+v", groupCalls.Hits(), b.GroupInfo("spex-test"))
	}
	consume(t, b.config()).awaitOffsets(0, 1)
	if groupCalls.Hits() == 0 {
		t.Error("the calls of a copy that ingests are not counted either")
	}

	config := b.config()
	config.Topics = []string{"jobs", "jbos"}
	if err := prepare(t).start(config, source.Options{ReadOnly: true}).end(); !errors.Is(err, errNoTopic) {
		t.Errorf("a missing topic gives %v", err)
	}
}
