package kafka

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

// watch commits and reports the status, also while the sink blocks. It returns when the session
// has to end.
func (s *session) watch(ctx context.Context) error {
	tick := time.NewTicker(s.pace)
	defer tick.Stop()
	var (
		lag int64
		// good is since when every check has succeeded.
		good time.Time
	)
	for {
		select {
		case <-tick.C:
		case <-s.owned.changed:
		case <-ctx.Done():
			return nil
		}
		err := s.check(ctx, &lag)
		if ctx.Err() != nil || errors.Is(err, errTopicsChanged) {
			return err
		}
		joined, count, groupErr := s.owned.membership()
		err = cmp.Or(err, groupErr)
		switch {
		case err != nil || !joined:
			good = time.Time{}
		case good.IsZero():
			good = time.Now()
		case time.Since(good) >= s.pace: // long enough for a fetch to be refused
			s.health.works()
		}
		if joined || err != nil {
			s.health.report(source.Status{Err: err, Standby: joined && count == 0, Lag: lag, LagUnit: source.Records})
		}
	}
}

// check looks at the topics, commits, and updates the lag if it can be found.
func (s *session) check(ctx context.Context, lag *int64) error {
	before := maps.Clone(s.cluster.known)
	topics, topicErr := s.cluster.topics(ctx, s.health)
	if len(topics) == 0 {
		return topicErr
	}
	for name, t := range topics {
		if t.id != s.topics[name].id {
			return errTopicsChanged
		}
		if t.partitions > before[name].partitions {
			s.client.ForceMetadataRefresh()
		}
	}
	var commitErr error
	if !s.readOnly {
		commitErr = s.owned.commit(ctx, s.client)
	}
	n, lagErr := s.lag(ctx)
	if lagErr == nil {
		*lag = n
	}
	return cmp.Or(topicErr, commitErr, lagErr)
}

// lag counts the offsets of this copy's partitions that Kafka has and Spex has not stored.
func (s *session) lag(ctx context.Context) (int64, error) {
	stored := s.owned.storedOffsets()
	if len(stored) == 0 {
		return 0, nil
	}
	from, to := map[partitionID]int64{}, map[partitionID]int64{}
	for id, offset := range stored {
		from[id], to[id] = atStart, atEnd
		if offset < 0 && !s.since.IsZero() {
			from[id] = s.since.UnixMilli()
		}
	}
	starts, err := s.cluster.offsets(ctx, from)
	if err != nil {
		return 0, err
	}
	ends, err := s.cluster.offsets(ctx, to)
	if err != nil {
		return 0, err
	}
	var lag int64
	for id, offset := range stored {
		if starts[id] >= 0 {
			lag += max(0, ends[id]-max(offset, starts[id]))
		}
	}
	return lag, nil
}
