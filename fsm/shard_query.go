package fsm

import "time"

// Candidate is an instance for which the caller evaluates an expression.
type Candidate struct {
	*InstanceView
	// Terminal is set when the instance has finished, or may have. A state that the specification can leave is never terminal.
	Terminal bool
}

// Only narrows a search for instances. The search skips all others at almost no cost.
type Only struct {
	// OffModel stands for instances that have left their model.
	OffModel bool
	// Overdue stands for the instances for which InstanceView.Overdue is true.
	Overdue bool
	// Since stands for instances whose last step or, if Created is set, whose initialisation is later. Zero stands for all.
	Since   time.Time
	Created bool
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
	s.mu.RLock()
	defer s.mu.RUnlock()
	if only.Overdue && !s.hasDeadlines(namespace, spec) {
		return nil, "", false
	}
	last, more = s.scan(namespace, spec, state, after, limit, only.has, func(v *InstanceView, in *instance) {
		list = append(list, Candidate{v, s.endingOf(s.spec(in.spec), in.state) >= doubtful})
	})
	return list, last, more
}

func (o Only) has(in *summary) bool {
	at := in.updatedAt
	if o.Created {
		at = in.createdAt
	}
	return (in.offModel || !o.OffModel) && (in.overdue || !o.Overdue) && (o.Since.IsZero() || at > o.Since.UnixNano())
}
