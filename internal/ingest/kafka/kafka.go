// Package kafka reads records from topics of Kafka for spex ingest: plain JSON, the changes that
// Debezium writes, and CloudEvents.
//
// Copies of a mapping share the partitions as one consumer group, and commit an offset only when
// Spex has stored all records before it. After a crash or a rebalance, records are read again, even
// by two copies at once. That does no harm: each copy sends the records of a partition in their
// order, and Spex drops those whose position an instance has passed.
//
// Some records mean something only after earlier ones: a row of a second snapshot, or one that lacks
// a column. What a partition must remember for that is in the note of its commit.
//
// A snapshot is a gap if the partition has had records of its table. Rows of incremental snapshots
// that are more than 10 minutes apart count as two snapshots. A column that goes away is a gap again
// every 10 minutes while such rows come, and only once if the mapping asks for it with has or ?.
// After compaction, the first record of each key adopts its instance also with unknown: skip, as the
// row of a later snapshot does, and a tombstone counts as the delete if the partition has one table.
//
// A commit has the leader epoch of its last record, by which a later run finds where the log was truncated (KIP-320). That does not
// cover records that were stored and never committed, nor a commit without an epoch if the log has grown past it again.
//
// While Spex is away, a copy stops fetching, and holds one response of about 2 MiB from each broker.
package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

const (
	// defaultPace is the pace of a reader outside tests.
	defaultPace = 2 * time.Second
	// requestTimeout limits a request to the brokers, and the wait for Spex before partitions are given up.
	requestTimeout = 5 * time.Second
)

type reader struct {
	config     Config
	since      time.Time
	readOnly   bool
	log        *slog.Logger
	connection []kgo.Opt
	open       opener
	// destination is nil with readOnly.
	destination source.Destination
	followed    *followed
	// pace is the pause between two commits, and between two looks at the topics and the lag. The
	// other pauses follow from it.
	pace time.Duration
}

// New checks the configuration, and reads the files and variables that it names. It does not
// connect. The source is for one call of Read.
func New(c Config, o source.Options) (source.Source, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	c.Topics = slices.Compact(slices.Sorted(slices.Values(c.Topics)))
	c.Group = cmp.Or(c.Group, "spex-"+o.Name)
	c.SessionTimeout = cmp.Or(c.SessionTimeout, defaultSessionTimeout)
	since, err := c.since()
	if err != nil {
		return nil, err
	}
	open, err := newOpener(c, o)
	if err != nil {
		return nil, err
	}
	opts, err := connection(c, o)
	if err != nil {
		return nil, err
	}
	return &reader{config: c, since: since, readOnly: o.ReadOnly, log: o.Log, connection: slices.Clip(opts), open: open, destination: o.Destination,
		followed: &followed{memory: o.Memory, noted: map[string]bool{}}, pace: defaultPace}, nil
}

// Read implements source.Source. A refusal by the brokers ends it only until reading has worked
// once. Later it is an outage, since passwords, certificates and rights change while programs run.
func (r *reader) Read(ctx context.Context, sink source.Sink) error {
	probe, err := kgo.NewClient(append(r.connection, kgo.RequestRetries(len(r.config.Brokers)), kgo.MetadataMinAge(r.pace))...)
	if err != nil {
		return fmt.Errorf("make a client of Kafka: %w", err)
	}
	defer probe.Close()
	cluster := &cluster{client: probe, names: r.config.Topics, log: r.log, known: map[string]topic{}}
	health := &health{sink: sink, log: r.log}
	for pause := r.pace / 2; ; pause = min(2*pause, 15*r.pace) {
		err := r.attempt(ctx, cluster, health, sink)
		var final finalError
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, &final):
			return final.error
		case errors.Is(err, errTopicsChanged):
			pause = r.pace / 2
		case remedy(err) != "" && !health.hasWorked():
			return withRemedy(err)
		default:
			if health.fail(err) {
				pause = r.pace / 2
			}
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// A finalError ends Read, where other errors end only a session.
type finalError struct{ error }

// attempt runs one session over the topics that exist. It always returns an error.
func (r *reader) attempt(ctx context.Context, cluster *cluster, health *health, sink source.Sink) error {
	topics, err := cluster.topics(ctx, health)
	if r.readOnly && errors.Is(err, errNoTopic) {
		return finalError{err}
	}
	if len(topics) == 0 || remedy(err) != "" && !health.hasWorked() {
		return err
	}
	cluster.policies.refresh(ctx, cluster.client, topics, r.log)
	s := &session{reader: r, cluster: cluster, health: health, sink: sink, topics: topics, upstream: upstream{maxStall: r.config.MaxStall}}
	err = s.run(ctx)
	if r.readOnly && !errors.As(err, new(finalError)) {
		return finalError{withRemedy(err)} // without commits, the next session would repeat every record
	}
	return err
}

// health reports the status to the sink. It outlives sessions, and is safe for concurrent use.
type health struct {
	sink source.Sink
	log  *slog.Logger

	// mu guards the fields below, and keeps reports in order.
	mu     sync.Mutex
	status source.Status
	// failure is what ended the last session. It stands until another one has worked for a while.
	failure error
	worked  bool
}

// report replaces the status, except for its gaps.
func (h *health) report(s source.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.Gaps, s.GapReason, s.Err = h.status.Gaps, h.status.GapReason, withRemedy(cmp.Or(s.Err, h.failure))
	if s.Unread != "" && s.Unread != h.status.Unread {
		h.log.Warn(s.Unread)
	}
	h.status = s
	h.sink.Report(s)
}

// fail reports the error that ended a session. It returns whether the outage begins with it.
func (h *health) fail(err error) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	first := h.failure == nil
	h.failure, h.status.Err, h.status.Standby = err, withRemedy(err), false
	h.sink.Report(h.status)
	return first
}

// works notes that a session does its work.
func (h *health) works() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failure, h.worked = nil, true
}

// fetched notes that the brokers have let this copy read.
func (h *health) fetched() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.worked = true
}

func (h *health) hasWorked() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.worked
}

func (h *health) gaps() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.status.Gaps
}

// gap logs and counts a loss of records.
func (h *health) gap(cause string, attributes ...any) {
	h.log.Error("gap: "+cause+"; the faults that the lost records could explain are only possible deviations", attributes...)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.status.Gaps, h.status.GapReason = h.status.Gaps+1, cause
	h.sink.Report(h.status)
}
