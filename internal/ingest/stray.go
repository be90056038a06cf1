package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A cut line, or a gap in a topic, may have had a step of any instance. Spex calls that a stray loss, and hears of it before the steps
// that follow it. The times of the records around the loss say when it happened. If the records have none, its arrival does.

const (
	// maxUntold bounds the stray losses that wait to be told. Further ones widen the last.
	maxUntold = 256
	// A loss among records without times waits until all earlier steps are stored, but only exactBurst times at once, and then once in
	// exactEvery. Any other such loss is taken to have happened within untimedLeeway of its reading.
	exactBurst, exactEvery, untimedLeeway = 100, time.Second, time.Minute
	// afterGapFor is how long after a gap the first record of a stream may be the one that follows it.
	afterGapFor = time.Minute
)

// strayLosses finds when the stray losses of a run have happened, and tells Spex. It is safe for concurrent use. A nil value does nothing.
type strayLosses struct {
	p     *Pipeline
	exact *rate.Limiter
	// telling is held while losses are on their way, so that no step overtakes them.
	telling sync.Mutex

	mu sync.Mutex // guards the fields below
	// streams has the files or partitions by their names for people, and latest the one that had the last step, or nil.
	streams map[string]*streamLosses
	latest  *streamLosses
	// untold has the losses that Spex lacks, and untimed one that must wait for the earlier steps, or nil.
	untold  []*spexv1.MissingStep
	untimed *spexv1.MissingStep
	lastGap time.Time
}

// streamLosses has the time of the last record of a stream that had a step, the position after it, and the losses since.
type streamLosses struct {
	last *timestamppb.Timestamp
	next source.Position
	// hasNoTimes is set if that record had no time.
	hasNoTimes bool
	// open is nil unless something was lost. isTold is set if Spex has heard of all of that.
	open   *spexv1.MissingStep
	isTold bool
}

// newStrayLosses returns nil unless a run stores the records of files or topics. A table is compared with its rows instead, and an outbox
// names its malformed rows by itself.
func newStrayLosses(p *Pipeline) *strayLosses {
	if p.Relaying == nil || p.Look != nil || !p.Mapping.Source.Abilities().ReadsAgain {
		return nil
	}
	return &strayLosses{p: p, exact: rate.NewLimiter(rate.Every(exactEvery), exactBurst), streams: map[string]*streamLosses{}}
}

// streamLocked returns what is known of a stream. Unless the source has several at once, each continues the one before.
func (s *strayLosses) streamLocked(name string) *streamLosses {
	if !s.p.Mapping.Source.Abilities().SeveralStreams {
		name = ""
	}
	stream := s.streams[name]
	if stream == nil {
		stream = &streamLosses{}
		s.streams[name] = stream
		if time.Since(s.lastGap) < afterGapFor {
			s.loseLocked(stream, s.gapLocked(name))
		}
	}
	return stream
}

// skip notes a bad record whose instance is unknown. readable has what is known of the steps that it may have made, if anything.
func (s *strayLosses) skip(r *source.Record, readable []*spexv1.TransitionRequest) {
	if s == nil {
		return
	}
	name := cmp.Or(fingerprintOf(r), fingerprint(s.p.number).with(r.Place)) // the first is the same in each run
	loss := &spexv1.MissingStep{Reason: missingstep.Skipped, Specs: s.p.Mapping.Specs(), RequestId: fmt.Sprint(name), Again: s.p.readings.again}
	loss.Count = 1 + uint32(r.Hides)
	if len(readable) == 1 {
		loss.Specs, loss.Action = []string{readable[0].Spec}, readable[0].Action
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	stream := s.streamLocked(r.Place.Prefix)
	loss.Position = s.positionAt(stream.next)
	s.loseLocked(stream, loss)
}

// positionAt returns the position of a loss that lies just before a place in its stream, which may be unknown. A bad line has no position
// of its own.
func (s *strayLosses) positionAt(at source.Position) *typesv1.Position {
	isKnown := at.Stream != "" && s.p.Export == nil // an Export changes the order of the records
	return &typesv1.Position{Source: s.p.Mapping.SourceOf(at.Stream), Major: at.Offset, Global: isKnown}
}

// gap notes that any number of records are lost, in any stream.
func (s *strayLosses) gap() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastGap = time.Now()
	for name, stream := range s.streams {
		s.loseLocked(stream, s.gapLocked(name))
	}
}

func (s *strayLosses) gapLocked(stream string) *spexv1.MissingStep {
	return &spexv1.MissingStep{Reason: missingstep.Gap, Specs: s.p.Mapping.Specs(), RequestId: fmt.Sprint(stream, s.lastGap.UnixNano())}
}

// loseLocked adds a loss to those since the last record of a stream.
func (s *strayLosses) loseLocked(stream *streamLosses, loss *spexv1.MissingStep) {
	switch {
	case !stream.hasNoTimes:
		loss.EventTime = stream.last
		stream.open, stream.isTold = s.joined(stream.open, loss), false
	case loss.Count > 0 && s.exact.Allow():
		s.untimed = s.joined(s.untimed, loss)
	default:
		loss.EventTime, loss.Until = timestamppb.New(time.Now().Add(-untimedLeeway)), timestamppb.New(time.Now().Add(untimedLeeway))
		s.oweLocked(loss)
	}
}

// joined returns a loss that stands for two, under the name of the first, which may be nil.
func (s *strayLosses) joined(first, second *spexv1.MissingStep) *spexv1.MissingStep {
	if first == nil {
		return second
	}
	both := proto.CloneOf(first)
	both.Specs, both.Action, both.Count = s.p.Mapping.Specs(), "", first.Count+second.Count
	if first.Count == 0 || second.Count == 0 {
		both.Count, both.Reason = 0, missingstep.Gap
	}
	if second.EventTime.AsTime().Before(first.EventTime.AsTime()) {
		both.EventTime = second.EventTime
	}
	if second.Until.AsTime().After(first.Until.AsTime()) {
		both.Until = second.Until
	}
	return both
}

func (s *strayLosses) oweLocked(loss *spexv1.MissingStep) {
	if len(s.untold) < maxUntold {
		s.untold = append(s.untold, loss)
		return
	}
	both := s.joined(s.untold[maxUntold-1], loss)
	both.Position = s.positionAt(source.Position{}) // it lies in several places
	s.untold[maxUntold-1] = both
}

// saw notes a record with steps, whose time ends the losses before it in its stream.
func (s *strayLosses) saw(r *source.Record, requests []*spexv1.TransitionRequest) {
	steps, _ := splitMarks(requests)
	if s == nil || len(steps) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	stream, at := s.streamLocked(r.Place.Prefix), steps[0].EventTime
	if loss := stream.open; loss != nil {
		loss.Until = at
		if loss.Position != nil {
			loss.Position = s.positionAt(r.Position)
		}
		if at != nil && loss.EventTime.AsTime().After(at.AsTime()) { // neither record is known to be on its side of the loss
			loss.EventTime, loss.Until = timestamppb.New(at.AsTime().Add(-1)), timestamppb.New(loss.EventTime.AsTime().Add(1))
		}
		s.oweLocked(loss)
	}
	next := source.Position{Stream: r.Position.Stream, Offset: r.Position.Offset + 1}
	*stream, s.latest = streamLosses{last: at, next: next, hasNoTimes: at == nil}, stream
}

// dateUntimed tells Spex of a loss among records without times, after all earlier steps and before any later one.
func (s *strayLosses) dateUntimed(ctx context.Context) error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	loss := s.untimed
	s.untimed = nil
	s.mu.Unlock()
	if loss == nil {
		return nil
	}
	if err := s.p.flush(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.oweLocked(loss)
	return nil
}

// tellAll is tell, also for the losses that no record has followed yet. They may have happened until now.
func (s *strayLosses) tellAll(ctx context.Context) error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	if len(s.streams) == 0 && time.Since(s.lastGap) < afterGapFor {
		s.streamLocked("")
	}
	for _, stream := range s.streams {
		mayHaveEnded := stream.open.GetReason() == missingstep.Gap && s.latest != nil && stream != s.latest // as an old file has
		if stream.open != nil && !stream.isTold && !mayHaveEnded {
			loss := proto.CloneOf(stream.open)
			loss.Until, stream.isTold = timestamppb.Now(), true
			s.oweLocked(loss)
		}
	}
	s.mu.Unlock()
	return s.tell(ctx)
}

// tell returns nil once Spex has the losses whose times are known, or has refused them for good.
func (s *strayLosses) tell(ctx context.Context) error {
	if s == nil {
		return nil
	}
	s.telling.Lock()
	defer s.telling.Unlock()
	s.mu.Lock()
	losses := s.untold
	s.untold = nil
	s.mu.Unlock()
	if len(losses) == 0 {
		return nil
	}
	err := s.p.Relaying.MarkMissing(ctx, losses)
	if err == nil || isAny(err, refusals) || errors.Is(err, client.ErrPermissionDenied) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	losses, s.untold = slices.Concat(losses, s.untold), nil
	for _, loss := range losses {
		s.oweLocked(loss)
	}
	return err
}
