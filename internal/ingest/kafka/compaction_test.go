package kafka

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/spexio/spex/internal/ingest/source"
)

// compacted makes the topic jobs a compacted one, and returns the settings for Debezium's changes in it.
func (b *broker) compacted() Config {
	must(b.t, b.DeleteTopic("jobs"))
	must(b.t, b.CreateTopic("jobs", 1, map[string]string{"cleanup.policy": "compact"}))
	return b.ofChanges()
}

func (b *broker) ofChanges() Config {
	config := b.config()
	config.Envelope = "debezium"
	return config
}

// jobChange returns a change of a row, or its tombstone for the op "".
func jobChange(op string, id int) *kgo.Record {
	r := rowChange(op, id, "null", "{}", `"table":"jobs"`)
	if op == "" {
		r.Value = nil
	}
	return &kgo.Record{Key: r.Key, Value: r.Value}
}

// produceEach writes a batch for each record.
func (b *broker) produceEach(records ...*kgo.Record) {
	producer := b.client()
	for _, r := range records {
		must(b.t, producer.ProduceSync(b.t.Context(), r).FirstErr())
	}
}

// remembering starts a copy that commits its memory.
func remembering(t *testing.T, config Config) *consumer {
	return prepare(t).start(config, source.Options{Destination: into{name: "spex"}})
}

func TestCompactionIsAGap(t *testing.T) {
	for name, refused := range map[string]bool{"the settings are known": false, "they may not be read": true} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1)
			config, warning := b.compacted(), "the topic is compacted"
			if refused {
				b.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.TopicAuthorizationFailed, Count: -1})
				warning = "the right DescribeConfigs"
			}
			b.produce(jobChange("c", 9))
			first := remembering(t, config)
			first.awaitLog(warning)
			b.awaitCommitted(1)
			first.awaitStatus(source.Status{})
			first.stop()

			b.produceEach(jobChange("u", 1), jobChange("u", 1), jobChange("d", 2), jobChange("", 2), jobChange("u", 3))
			b.Compact()
			b.produceEach(jobChange("u", 3), jobChange("d", 3), jobChange("", 3), &kgo.Record{Key: []byte("k"), Value: []byte("{oops")}, jobChange("u", 4))
			second := prepare(t)
			second.refuse = errors.New("a bad record")
			_ = second.start(config, source.Options{Destination: into{name: "spex"}}).end()
			records := second.awaitOffsets(2, 4, 5, 6, 7)
			for i, want := range []bool{true, true, true, false, false} {
				if records[i].AfterGap != want {
					t.Errorf("AfterGap of offset %d is not %v", records[i].Position.Offset, want)
				}
			}
			if d := records[1]; d.Kind != source.Delete || gjson.Get(d.JSON, "[before.id,source.table]").Raw != `[2,"jobs"]` {
				t.Errorf("the tombstone of a removed delete is %+v", d)
			}
			if second.status.Gaps != 1 || !strings.Contains(second.status.GapReason, "compaction of the topic jobs") {
				t.Errorf("the status is %+v", second.status)
			}

			// The doubt outlasts a restart, and ends where the partition did.
			b.produce(jobChange("u", 5))
			third := remembering(t, config)
			if records := third.awaitOffsets(9, 10, 11); !records[1].AfterGap || records[2].AfterGap {
				t.Errorf("read %+v", records)
			}
			third.awaitStatus(source.Status{})
		})
	}
}

func TestTransactionsInACompactedTopicAreNoGap(t *testing.T) {
	for name, opts := range map[string][]kfake.Opt{"newest brokers": nil, "brokers without topic ids": {kfake.MaxVersions(kversion.V2_7_0())}} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 1, opts...)
			config := b.compacted()
			b.produce(jobChange("c", 1))
			producer := b.client(kgo.TransactionalID("shop"))
			for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
				must(t, producer.BeginTransaction())
				must(t, producer.ProduceSync(t.Context(), jobChange("u", 2)).FirstErr())
				b.produce(jobChange("u", 3)) // so that no marker follows the hole
				must(t, producer.EndTransaction(t.Context(), end))
			}
			c := consume(t, config)
			for _, r := range c.awaitOffsets(0, 2, 4, 5) {
				if r.AfterGap {
					t.Errorf("offset %d counts as after a gap", r.Position.Offset)
				}
			}
			b.awaitCommitted(7)
			c.awaitStatus(source.Status{})
		})
	}
}

func TestSnapshotsAcrossRestarts(t *testing.T) {
	b := newBroker(t, 1)
	end := 0
	run := func(d source.Destination, r *kgo.Record, kind source.Kind, gaps int) {
		t.Helper()
		b.produce(r)
		c := prepare(t).start(b.ofChanges(), source.Options{Destination: d})
		if got := c.awaitOffsets(uint64(end))[0].Kind; got != kind {
			t.Errorf("offset %d has the kind %d, want %d", end, got, kind)
		}
		end++
		b.awaitCommitted(int64(end))
		c.awaitStatus(source.Status{Gaps: gaps})
		c.stop()
	}
	spex := into{name: "spex"}
	run(spex, jobChange("r", 1), source.Snapshot, 0)
	run(spex, jobChange("r", 2), source.Snapshot, 0)
	run(spex, jobChange("r", 1), source.Resync, 1)
	run(spex, jobChange("r", 2), source.Resync, 0)
	run(nil, jobChange("u", 1), source.Change, 0) // it commits as 5a22e39 does
	run(spex, jobChange("r", 1), source.Resync, 1)
	if note := b.GroupInfo("spex-test").Commits["jobs"][0].Metadata; !strings.Contains(note, `"upgraded":`) {
		t.Errorf("the commit does not say when it took over: %s", note)
	}
}
