package fsm

import (
	"time"

	"github.com/spexio/spex/internal/verdict/sieve"
)

// Candidate is an instance for which the caller evaluates an expression.
type Candidate struct {
	*InstanceView
	// Terminal is set when the instance has finished, or may have. A state that the specification can leave is never terminal.
	Terminal bool
}

type weight = sieve.Weight

// Only narrows a search for instances. The search skips all others at almost no cost.
type Only struct {
	// OffModel stands for instances that have left their model.
	OffModel bool
	// Overdue stands for the instances for which InstanceView.Overdue is true.
	Overdue bool
	// Findings stands for the instances that are forbidden, or have a broken or an overdue rule. Others that deviate may come too.
	Findings bool
	// Since stands for instances whose last step or, if Created is set, whose initialisation is later. Zero stands for all.
	Since   time.Time
	Created bool
	// Until stands for instances whose last step is not later. Zero stands for all.
	Until time.Time
	// Unfinished stands for the instances for which Candidate.Terminal is false.
	Unfinished bool
	// WithoutSteps leaves long histories unread. The caller must not ask the views for steps.
	WithoutSteps bool
	// Sieve is for Spex's own use. The instances that fail its tests count against the limit, and are noted in it instead of returned.
	Sieve *sieve.Sieve
}

func (o Only) steps() StepChoice {
	if o.WithoutSteps {
		return nil
	}
	return allSteps
}

// Scan is like List, for a caller that filters the instances itself and so needs more than their views. The
// bounds and the results are those of List.
func (s *Shard) Scan(namespace, spec, state, after string, limit int) (list []Candidate, last string, more bool) {
	return s.Search(namespace, spec, state, after, Only{}, limit)
}

// Later is like Scan, for a caller that looks for the latest instances: see Only.
func (s *Shard) Later(namespace, spec, state, after string, created bool, floor time.Time, limit int) (list []Candidate, last string, more bool) {
	return s.Search(namespace, spec, state, after, Only{Since: floor, Created: created}, limit)
}

// Search is like Scan, and returns only some of the instances.
func (s *Shard) Search(namespace, spec, state, after string, only Only, limit int) (list []Candidate, last string, more bool) {
	list, end, more := s.candidates(instanceSearch{namespace: namespace, spec: spec, state: state, only: only, order: byID, after: listCursor{id: after}, limit: limit})
	return list, end.id, more
}

// Place is a place in the order of Latest. The zero value is the beginning.
type Place struct {
	At time.Time
	ID string
}

// Latest is like Search, in another order: the latest last step comes first or, with only.Created, the latest initialisation.
// Instances of the same time are in the order of their ids.
func (s *Shard) Latest(namespace, spec, state string, only Only, after Place, limit int) (list []Candidate, last Place, more bool) {
	q := instanceSearch{namespace: namespace, spec: spec, state: state, only: only, order: byLastStep, after: listCursor{after.At.UnixNano(), after.ID}, limit: limit}
	if only.Created {
		q.order = byCreation
	}
	list, end, more := s.candidates(q)
	if end.id != "" {
		last = Place{time.Unix(0, end.at), end.id}
	}
	return list, last, more
}

func (s *Shard) candidates(q instanceSearch) (list []Candidate, last listCursor, more bool) {
	if by := q.only.Sieve; by != nil && by.ID != "" {
		return s.appendCandidate(nil, Key{q.namespace, by.ID}, q.only.steps()), listCursor{}, false
	}
	var cutAt *listCursor
	bytes := 0
	last, more = s.find(q, func(hits []searchHit) {
		for i, h := range hits {
			if q.only.Sieve.IsFull(len(list)) || bytes >= sieve.MaxBytes {
				cutAt = &hits[i-1].listCursor
				return
			}
			ruledOut := h.sift(q.only.Sieve)
			if ruledOut {
				continue
			}
			if r := s.records.recordOf(h.cacheEntry); r != nil {
				list = append(list, s.candidate(r, q.only.steps()))
				bytes += sieve.BytesOf(list[len(list)-1])
			}
		}
	})
	if cutAt != nil {
		q.only.Sieve.NoteCut()
		return list, *cutAt, true
	}
	return list, last, more
}

// appendCandidate appends the instance that uses an identifier, if there is one. It takes the lock.
func (s *Shard) appendCandidate(list []Candidate, key Key, steps StepChoice) []Candidate {
	defer endAtFailedRead()
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	if r := s.records.peek(key); r != nil && r.live != nil {
		return append(list, s.candidate(r, steps))
	}
	return list
}

// candidate describes a record that has an instance.
func (s *Shard) candidate(r *instanceRecord, steps StepChoice) Candidate {
	v := addDeadlinesToView(&s.judge, s.viewOf(r), r.live)
	readViewSteps(s.records, v, r, steps)
	v.weight = weight(viewBytes(r))
	return Candidate{v, s.judge.terminalStatusOf(s.judge.spec(r.spec), r.live.state) >= unconfirmedEnd}
}
