package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

// A pulse is what records show of the progress of Debezium's connector. Its times are Unix milliseconds, or 0. It is a part of the
// memory of a partition, so every copy finds it in the group's commits.
type pulse struct {
	// Connector is empty if the records do not name it.
	Connector string `json:"of,omitempty"`
	// Changed is when the database made the last change, and Written when the connector passed that on.
	Changed int64 `json:"changed,omitempty"`
	Written int64 `json:"written,omitempty"`
	// Beat is the time of the last heartbeat, and Earlier that of the heartbeat before it.
	Beat    int64 `json:"beat,omitempty"`
	Earlier int64 `json:"earlier,omitempty"`
}

// maxConnectorBytes limits the name in a pulse, for which a commit must have room.
const maxConnectorBytes = 100

// isHeartbeat reports whether a value has ts_ms, and nothing else.
func isHeartbeat(value gjson.Result) (is bool) {
	for name, member := range value.ForEach {
		if name.Str != "ts_ms" || member.Type != gjson.Number {
			return false
		}
		is = true
	}
	return is
}

// heartbeatPrefix is in the name of a topic with heartbeats, unless the connector has another prefix.
const heartbeatPrefix = "__debezium-heartbeat."

// hasOneTopic reports whether the records of the source, other than heartbeats, are in a single topic.
func (c Config) hasOneTopic() bool {
	topics := 0
	for _, topic := range c.Topics {
		if !strings.Contains(topic, heartbeatPrefix) {
			topics++
		}
	}
	return topics == 1
}

// connectorOf returns the name in the key of a heartbeat, or else in its topic, or "".
func connectorOf(r *kgo.Record) string {
	key, _ := unwrap(string(r.Key))
	_, inTopic, _ := strings.Cut(r.Topic, heartbeatPrefix)
	return cmp.Or(key.Get("serverName").Str, inTopic)
}

func (p *pulse) name(connector string) {
	connector = connector[:min(len(connector), maxConnectorBytes)]
	if connector != p.Connector {
		p.Connector = strings.Clone(connector) // so that the record is not kept
	}
}

func (p *pulse) beat(r *kgo.Record, value gjson.Result) {
	p.name(connectorOf(r))
	p.Earlier, p.Beat = p.Beat, value.Get("ts_ms").Int()
}

func (p *pulse) change(c *change) {
	p.name(c.origin.Get("name").Str)
	p.Written = max(0, cmp.Or(c.written, c.Timestamp.UnixMilli()))
	p.Changed = p.Written
	if at := c.time(); !at.IsZero() {
		p.Changed = at.UnixMilli()
	}
}

// onlyBeats reports whether a partition has had heartbeats and no change, so that nothing is lost with its records.
func (p pulse) onlyBeats() bool { return p.Beat != 0 && p.Changed == 0 }

// with adds the pulse of another partition of the connector.
func (p pulse) with(other pulse) pulse {
	if other.Written > p.Written {
		p.Changed, p.Written = other.Changed, other.Written
	}
	p.Earlier = max(p.Earlier, other.Earlier, min(p.Beat, other.Beat))
	p.Beat = max(p.Beat, other.Beat)
	return p
}

// until returns how far the connector has read the database. A heartbeat has the connector's clock, and also comes while that
// catches up. So it counts in full only if no change has come since the heartbeat before it.
func (p pulse) until() time.Time {
	var lag int64
	if p.Written >= p.Earlier {
		lag = max(0, p.Written-p.Changed)
	}
	return time.UnixMilli(max(p.Changed, p.Beat-lag))
}

// slowest returns the pulse of the connector that is furthest behind, or zero. Records that name no connector count for all.
func slowest(pulses []pulse) (last pulse) {
	for _, own := range pulses {
		if own.Connector == "" {
			last = last.with(own)
		}
	}
	unnamed, connectors := last, map[string]pulse{}
	for _, own := range pulses {
		if own.Connector != "" {
			connectors[own.Connector] = own.with(cmp.Or(connectors[own.Connector], unnamed))
		}
	}
	for _, p := range connectors {
		if last.Connector == "" || p.until().Before(last.until()) {
			last = p
		}
	}
	return last
}

// pulseIn returns the pulse in the note of a commit, or zero.
func pulseIn(note string) pulse {
	if !strings.HasPrefix(note, destinationNote) {
		return pulse{}
	}
	return recall(note[strings.LastIndexByte(note, '\n')+1:], time.Time{}).Pulse
}

// stalledAfter is how far a connector is behind when the status says why. Gates fail for a source from then on.
const stalledAfter = 5 * time.Minute

// upstream follows the slowest connector of the topics, for one session.
type upstream struct {
	maxStall time.Duration
	pulse    pulse
	// heard is when the pulse last changed, or else when the session first looked.
	heard time.Time
}

func (u *upstream) hear(pulses []pulse, now time.Time) {
	if p := slowest(pulses); p != u.pulse || u.heard.IsZero() {
		u.pulse, u.heard = p, now
	}
}

// until returns up to when the changes of the database are in Kafka. Before the first record, that is the start of the session.
func (u *upstream) until(now time.Time) time.Time {
	at := u.pulse.until()
	if u.pulse == (pulse{}) {
		at = u.heard
	}
	assumed := now.Add(-u.maxStall)
	if u.maxStall > 0 && !u.heard.After(assumed) && at.Before(assumed) {
		return assumed
	}
	return earlier(at, now)
}

// explain adds to a status why the watermark stands still. Without heartbeats that is no outage, since the database may be quiet.
func (u *upstream) explain(status *source.Status, now time.Time) {
	silent := !u.heard.IsZero() && now.Sub(u.heard) >= time.Minute
	if !silent || status.Lag > 0 || now.Sub(u.until(now)) < stalledAfter {
		return
	}
	connector := strings.TrimSpace("Debezium's connector " + u.pulse.Connector)
	if u.pulse.Beat != 0 {
		status.Err = cmp.Or(status.Err, errors.New(connector+" writes neither changes nor heartbeats: look at its status in Kafka Connect"))
		return
	}
	status.Unread = fmt.Sprintf("%s is stalled, or the database is quiet, and deadlines wait: "+
		"set its heartbeat.interval.ms and add its heartbeat topic to topics, or set max_stall in the mapping, or give --max-stall", connector)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
