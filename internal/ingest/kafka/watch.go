package kafka

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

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

// unread counts for some partitions the offsets that Spex has not stored. Offsets that Kafka has removed count too, until the owner of
// the partition has passed them with a gap. It also returns the spans of the partitions.
func (s *session) unread(ctx context.Context, stored map[partitionID]kgo.EpochOffset) (map[partitionID]int64, map[partitionID]span, error) {
	times := map[partitionID]int64{}
	for id, at := range stored {
		times[id] = atStart
		if at.Offset < 0 {
			times[id] = s.startTime()
		}
	}
	spans, err := s.cluster.spans(ctx, times)
	if err != nil {
		return nil, nil, err
	}
	unread := map[partitionID]int64{}
	for id, log := range spans {
		from := stored[id].Offset
		if from < 0 {
			from = log.first
		}
		unread[id] = max(0, log.end-from)
	}
	return unread, spans, nil
}
