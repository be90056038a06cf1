package kafka

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

const beats = "__debezium-heartbeat.shop"

func heartbeatAt(at time.Time) *kgo.Record {
	return &kgo.Record{Topic: beats, Key: []byte(`{"serverName":"shop"}`), Value: fmt.Appendf(nil, `{"ts_ms":%d}`, at.UnixMilli())}
}

func changeAt(made, written time.Time) *kgo.Record {
	const value = `{"before":null,"after":{"id":1},"source":{"connector":"postgresql","name":"shop","ts_ms":%d,"table":"jobs"},"op":"u","ts_ms":%d}`
	return &kgo.Record{Key: []byte(`{"id":1}`), Value: fmt.Appendf(nil, value, made.UnixMilli(), written.UnixMilli())}
}

func (c *consumer) awaitReached(at time.Time) {
	c.t.Helper()
	c.await("the watermark is at "+at.String(), func() bool { return !c.reached.Before(at) })
}

// wantReachedBy gives the watermark some chances to pass a time, which it must not.
func (c *consumer) wantReachedBy(limit time.Time) {
	c.t.Helper()
	c.awaitChecks()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reached.After(limit) {
		c.t.Fatalf("the watermark is at %v, past %v", c.reached, limit)
	}
}

func TestTheWatermarkFollowsTheConnector(t *testing.T) {
	b := newBroker(t, 2, kfake.SeedTopics(1, beats))
	config, options := b.config(), source.Options{Destination: into{name: "a"}}
	config.Envelope, config.Topics = "debezium", []string{"jobs", beats}
	start := time.Now().Add(-time.Hour).Truncate(time.Second)
	minute := func(n time.Duration) time.Time { return start.Add(n * time.Minute) }
	var c *consumer
	standsAt := func(n time.Duration) {
		t.Helper()
		c.awaitReached(minute(n))
		c.wantReachedBy(minute(n))
	}
	b.produce(changeAt(minute(0), minute(0)))
	c = prepare(t).start(config, options)
	standsAt(0)
	b.produce(heartbeatAt(minute(1)))
	standsAt(1)
	c.awaitOffsets(0)

	c.stop()
	c = prepare(t).start(config, options)
	standsAt(1)
	b.produce(changeAt(minute(2), minute(30)))
	b.produce(heartbeatAt(minute(30))) // the connector is catching up
	standsAt(2)
	b.produce(heartbeatAt(minute(31)), heartbeatAt(minute(32)))
	standsAt(32)

	c.stop()
	config.MaxStall = testPace
	prepare(t).start(config, options).awaitReached(time.Now())
}

func TestHeartbeatsAreNoRecords(t *testing.T) {
	const withSchema = `{"schema":{"type":"struct","fields":[{"type":"int64","optional":false,"field":"ts_ms"}],"optional":false,
"name":"io.debezium.connector.common.Heartbeat"},"payload":{"ts_ms":5}}`
	for _, envelope := range []string{"debezium", "flattened"} {
		for value, isRecord := range map[string]bool{`{"ts_ms":5}`: false, withSchema: false, `{"ts_ms":5,"id":1}`: true, `{}`: true} {
			if record, ok := opened(t, envelope, message(`{"serverName":"shop"}`, value)); ok != isRecord {
				t.Errorf("%s, %s: %+v", envelope, value, record)
			}
		}
	}
}

func TestASilentConnectorIsNamed(t *testing.T) {
	began := time.UnixMilli(1000)
	now := began.Add(stalledAfter)
	quiet, lively := pulse{Connector: "shop", Changed: 1000, Written: 1000}, pulse{Connector: "bank", Beat: now.UnixMilli()}
	statusOf := func(maxStall time.Duration, pulses ...pulse) (status source.Status) {
		u := upstream{maxStall: maxStall}
		u.hear(pulses, began)
		u.explain(&status, now)
		return status
	}
	if s := statusOf(0, lively, quiet, pulse{}); s.Err != nil || !strings.Contains(s.Unread, "shop is stalled, or the database is quiet") {
		t.Errorf("without heartbeats: %+v", s)
	}
	if s := statusOf(0, lively, quiet, pulse{Connector: "shop", Beat: 1000}); !strings.Contains(fmt.Sprint(s.Err), "shop writes neither") {
		t.Errorf("with heartbeats: %+v", s)
	}
	if s := statusOf(time.Minute, quiet); s != (source.Status{}) {
		t.Errorf("with max_stall: %+v", s)
	}
}

func TestAChangeOfTheKeyBeginsNothing(t *testing.T) {
	open, err := newOpener(Config{Envelope: "debezium"}, source.Options{Log: slog.New(slog.DiscardHandler), IDFields: [][]string{{"after", "id"}}})
	must(t, err)
	const old = `{"id":1,"day":1}`
	for key, op := range map[string]string{`{"id":2,"day":1}`: "c", `{"id":1,"day":2}`: "u"} {
		_, deletes := open.record(message(old, `{"op":"d","before":`+old+`,"after":null}`, newKeyHeader+"="+key), &trail{})
		record, _ := open.record(message(key, `{"op":"c","before":null,"after":`+key+`}`, oldKeyHeader+"="+old), &trail{})
		if deletes != (op == "c") || !record.MayHaveExisted || gjson.Get(record.JSON, "op").Str != op {
			t.Errorf("to %s: deletes: %v, then %+v", key, deletes, record)
		}
	}
}

func TestTheLogNamesAQuietConnectorOnce(t *testing.T) {
	var log strings.Builder
	h := health{sink: prepare(t), log: slog.New(slog.NewTextHandler(&log, nil))}
	u := upstream{heard: time.UnixMilli(1000)}
	for i := range time.Duration(3) {
		var status source.Status
		u.explain(&status, u.heard.Add(i*stalledAfter))
		h.report(status)
	}
	if strings.Count(log.String(), "--max-stall") != 1 {
		t.Errorf("the log has %q", log.String())
	}
}
