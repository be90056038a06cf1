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
		lag  int64
		next goal
		// good is since when every check has succeeded.
		good time.Time
		// asked is when the settings of the topics were read.
		asked = time.Now()
	)
	for {
		select {
		case <-tick.C:
		case <-s.owned.changed:
		case <-ctx.Done():
			return nil
		}
		if time.Since(asked) >= 30*s.pace {
			s.cluster.policies.refresh(ctx, s.cluster.client, s.topics, s.log)
			asked = time.Now()
		}
		err := s.check(ctx, &lag, &next)
		if ctx.Err() != nil || errors.Is(err, errTopicsChanged) {
			return err
		}
		joined, count, groupErr := s.owned.membership()
		err = cmp.Or(err, groupErr)
		awaitsFetch := count > 0 && !s.permission.granted.Load()
		switch {
		case err != nil || !joined || awaitsFetch:
			good = time.Time{}
		case good.IsZero():
			good = time.Now()
		case time.Since(good) >= s.pace: // long enough for the refusal of another broker
			s.health.works()
		}
		if joined || err != nil {
			status := source.Status{Err: err, Standby: joined && count == 0, Lag: lag, LagUnit: source.Records}
			s.upstream.explain(&status, time.Now())
			s.health.report(status)
		}
	}
}

// check looks at the topics, commits, and updates the lag and the goal if it can.
func (s *session) check(ctx context.Context, lag *int64, next *goal) error {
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
	unread, _, lagErr := s.unread(ctx, s.owned.storedOffsets())
	if lagErr == nil {
		*lag = 0
		for _, n := range unread {
			*lag += n
		}
	}
	if err := cmp.Or(topicErr, commitErr, lagErr); err != nil || s.readOnly {
		return err
	}
	return s.chase(ctx, next, topics)
}

// unread counts for some partitions the offsets that Kafka has and Spex has not stored. It also returns where they end.
func (s *session) unread(ctx context.Context, stored map[partitionID]int64) (unread, ends map[partitionID]int64, err error) {
	if len(stored) == 0 {
		return nil, nil, nil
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
		return nil, nil, err
	}
	if ends, err = s.cluster.offsets(ctx, to); err != nil {
		return nil, nil, err
	}
	unread = map[partitionID]int64{}
	for id, offset := range stored {
		if starts[id] >= 0 {
			unread[id] = max(0, ends[id]-max(offset, starts[id]))
		}
	}
	return unread, ends, nil
}
