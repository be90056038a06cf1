package batch

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// lastLink makes links unique within an entry, which has the waves of many calls.
var lastLink atomic.Uint64

// InWaves has the steps of one shard applied, as many at a time as the rule allows. apply must set the outcomes of a wave, or
// return an error, which ends InWaves. nextSeq returns the number that the next step of an instance gets, 0 without the instance.
//
// apply must make a step fail unless its Behind has stored the step before it. It must leave a step without an outcome unless the step
// whose link it needs has succeeded.
func InWaves(steps []*Step, nextSeq func(machine.Key) uint64, apply func(wave []*Step) error) error {
	for _, s := range steps {
		s.Response, s.Err, s.Behind, s.Withheld = nil, nil, nil, false // of an earlier attempt
	}
	for len(steps) > 0 {
		for _, s := range steps {
			s.Link, s.NeedsLink = 0, 0
		}
		wave, rest := nextWave(steps, nextSeq)
		if err := apply(wave); err != nil {
			return err
		}
		var untried []*Step
		for _, s := range wave {
			if s.NeedsLink != 0 && s.Response == nil && s.Err == nil {
				untried = append(untried, s)
			}
		}
		rest = append(untried, rest...)
		if len(rest) == 0 {
			return nil
		}
		failed := map[machine.Key]*typesv1.ErrorDetail{}
		for _, s := range wave {
			if s.Err != nil {
				failed[s.Key()] = s.Err
			}
		}
		steps = slices.DeleteFunc(rest, func(s *Step) bool {
			if before := failed[s.Key()]; before != nil {
				s.Err, s.Withheld = Skipped(before), true
			}
			return s.Err != nil
		})
	}
	return nil
}

// chain is what nextWave knows about the steps of one instance.
type chain struct {
	step       *Step
	last, next uint64
	closed     bool
}

// chainMaps has empty maps for nextWave.
var chainMaps = sync.Pool{New: func() any { return map[machine.Key]chain{} }}

// nextWave splits the remaining steps into those that can be proposed together, and the
// rest. A step may join an earlier step of the same instance only if it is not applied when the
// earlier step fails. That holds in four cases:
//   - The steps have neither expected sequence numbers nor positions. The later step needs the link of the earlier one.
//     A link says nothing about the step's place in the history, so a late step still takes its place.
//   - The expected sequence numbers of the steps are consecutive, and begin with the
//     instance's next number or a later one. The later step also names the request of the
//     earlier one: another client's step may take the place of the earlier step, and then the
//     later one would have the right number.
//   - The instance has already passed the expected numbers. The shard then applies none of
//     the steps, and at most finds that they are duplicates.
//   - The steps have rising positions in one source. The later step fails unless the position
//     of the earlier one was read. A request without a step may leave no position, so the one
//     before it counts instead. If it has a past, which must not be overtaken, it ends its wave.
//
// In all other cases, the steps of an instance are proposed one by one. The first step may
// fail because a step of another client has its number, and then the second step could still
// succeed.
func nextWave(steps []*Step, nextSeq func(machine.Key) uint64) (wave, rest []*Step) {
	if len(steps) == 1 {
		return steps, nil
	}
	chains := chainMaps.Get().(map[machine.Key]chain)
	defer chainMaps.Put(chains)
	defer clear(chains)
	wave = make([]*Step, 0, len(steps))
	for _, s := range steps {
		key, want := s.Key(), s.Request.GetExpectedSeq()
		c, later := chains[key]
		if !later {
			chains[key] = chain{step: s, last: want}
			wave = append(wave, s)
			continue
		}
		mayLink := !c.closed && !hasPlace(c.step.Request) && !hasPlace(s.Request)
		if mayLink {
			c.step.Link = lastLink.Add(1)
			s.NeedsLink = c.step.Link
			wave = append(wave, s)
			chains[key] = chain{step: s}
			continue
		}
		mayFollow := !c.closed && !pastAlone(c.step.Request)
		if mayFollow && rises(c.step.Request.GetPosition(), s.Request.GetPosition()) {
			wave = append(wave, s)
			s.Behind = c.step
			if protocol.Alone(c.step.Request) || protocol.Skipped(c.step.Request) {
				s.Behind = c.step.Behind
			}
			c.step = s
			chains[key] = c
			continue
		}
		if c.next == 0 {
			c.next = max(nextSeq(key), 1)
		}
		chained := c.last >= c.next && want == c.last+1
		past := want != 0 && want < c.next && c.last != 0 && c.last < c.next
		if c.closed || !chained && !past {
			c.closed = true
			rest = append(rest, s)
		} else {
			wave = append(wave, s)
			s.Behind, c.last, c.step = c.step, want, s
		}
		chains[key] = c
	}
	return wave, rest
}

// hasPlace reports whether a step names its place, by a sequence number or a position.
func hasPlace(r *spexv1.TransitionRequest) bool {
	return r.GetExpectedSeq() != 0 || r.GetPosition() != nil
}

// rises reports whether b is a later position than a in the same source.
func rises(a, b *typesv1.Position) bool {
	return a != nil && b != nil && a.Source == b.Source && a.Global == b.Global && (a.Major < b.Major || a.Major == b.Major && a.Minor < b.Minor)
}

// Independent divides steps that must not affect each other into batches, in none of which an instance has two steps.
func Independent(steps []*Step) (batches [][]*Step) {
	if len(steps) == 1 {
		return [][]*Step{steps}
	}
	for part := range slices.Chunk(steps, spec.MaxBatch) {
		first, before := len(batches), make(map[string]int, len(part))
		for _, s := range part {
			id := s.Request.GetId() // without the namespace, which may not be filled in yet
			at := first + before[id]
			if before[id]++; at == len(batches) {
				batches = append(batches, nil)
			}
			batches[at] = append(batches[at], s)
		}
	}
	return batches
}

func pastAlone(r *spexv1.TransitionRequest) bool { return r.GetPast() != nil && protocol.Alone(r) }
