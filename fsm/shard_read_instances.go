package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/sieve"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Instance returns a view of the live instance of an identifier, with all its steps. It returns false if there is none.
func (s *Shard) Instance(key machine.Key) (*InstanceView, bool) {
	v, _, ok := s.InstanceAt(key)
	return v, ok
}

// InstanceAt returns a view of the live instance of an identifier, and the index of the last log entry that the answer reflects. ok is
// false if there is no such instance.
func (s *Shard) InstanceAt(key machine.Key) (v *InstanceView, index uint64, ok bool) {
	return s.InstanceWith(key, allSteps)
}

// InstanceWith returns a view of the live instance of an identifier, and the index of the last log entry that it reflects. The parameter
// steps chooses the steps that the caller needs, and nil means none. The others may stay unread in the store, so the caller must not ask
// the view for them. The view can tell how the instance's database rows have changed (InstanceView.RowStory) unless steps is nil.
func (s *Shard) InstanceWith(key machine.Key, steps StepChoice) (v *InstanceView, index uint64, ok bool) {
	s.withReadLock(func() {
		index = s.machine.Index
		if r := s.records.Peek(key); r.Instance() != nil {
			view := addDeadlinesToView(&s.judge, s.viewOf(r), r.Live)
			readViewSteps(s.records, view, r, steps)
			v = view
		}
	})
	return v, index, v != nil
}

// StepChoice chooses the steps of an instance that a reader needs. It gets the first and the last sequence number of the history, and
// returns a range of sequence numbers that includes both ends.
type StepChoice func(first, last uint64) (from, through uint64)

// allSteps is the StepChoice of a reader that needs the whole history.
func allSteps(first, last uint64) (from, through uint64) { return first, last }

// Answer rebuilds the response that the sender of a stored step got, with the verdict that the step has now. It returns false unless the
// step is in the history of a live instance.
func (s *Shard) Answer(ref machine.StepRef) (*StepResult, bool) {
	defer recordstore.EndAtFailedRead()
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	r := s.records.Peek(ref.Key)
	if r == nil || r.Live == nil || r.Live.Incarnation != ref.Incarnation || !r.Live.History.Has(ref.Seq) {
		return nil, false
	}
	e, _ := r.Window.Of(ref.Incarnation, ref.Seq)
	res := s.rebuildResponse(r,
		requests.Request{Incarnation: ref.Incarnation, Seq: ref.Seq, Effect: e.Effect, AfterForbidden: e.AfterForbidden},
		model.Transition{})
	res.Duplicate = false
	return res, true
}

// List returns up to limit instances of a namespace in the order of their ids, after the given id; an empty spec or
// state matches all. If List stopped before the end, more is set: to continue, the caller passes last as the
// parameter after of the next call. One call examines a bounded number of records, so that it delays Apply only
// briefly: it may return fewer than limit instances, or none, with more set.
func (s *Shard) List(namespace, spec, state, after string, limit int) (list []*InstanceView, last string, more bool) {
	found, last, more := s.Scan(namespace, spec, state, after, limit)
	for _, c := range found {
		list = append(list, c.InstanceView)
	}
	return list, last, more
}

// Scan returns a page of a namespace's instances in the order of their ids, each with whether it has finished, for a caller that filters
// them itself. The page has up to limit instances whose ids are greater than the parameter after, and may be short. If more is set, the
// caller passes last as after for the next page.
func (s *Shard) Scan(namespace, spec, state, after string, limit int) (list []Candidate, last string, more bool) {
	return s.Search(namespace, spec, state, after, Only{}, limit)
}

// Later returns a page of the instances whose last step or, if created is set, whose creation is later than the time floor. The page has up
// to limit instances in the order of their ids, and may be short. If more is set, the caller passes last as after for the next page.
func (s *Shard) Later(namespace, spec, state, after string, created bool, floor time.Time, limit int) (list []Candidate, last string, more bool) {
	return s.Search(namespace, spec, state, after, Only{Since: floor, Created: created}, limit)
}

// Search returns a page of a namespace's instances that pass a filter, the parameter only. The page has up to limit instances in the order
// of their ids, and may be short. If more is set, the caller passes last as after for the next page.
func (s *Shard) Search(namespace, spec, state, after string, only Only, limit int) (list []Candidate, last string, more bool) {
	list, end, more := s.candidates(instanceSearch{
		namespace: namespace,
		spec:      spec,
		state:     state,
		only:      only,
		order:     byID,
		after:     recordstore.ListCursor{ID: after},
		limit:     limit,
	})
	return list, end.ID, more
}

// Latest returns a page of a namespace's instances that pass a filter, the parameter only. The instance with the most recent step comes
// first or, if only.Created is set, the newest instance. Instances of the same time are in the order of their ids. If more is set, the
// caller passes last as after for the next page.
func (s *Shard) Latest(namespace, spec, state string, only Only, after Place, limit int) (list []Candidate, last Place, more bool) {
	q := instanceSearch{
		namespace: namespace,
		spec:      spec,
		state:     state,
		only:      only,
		order:     byLastStep,
		after:     recordstore.ListCursor{At: after.At.UnixNano(), ID: after.ID},
		limit:     limit,
	}
	if only.Created {
		q.order = byCreation
	}
	list, end, more := s.candidates(q)
	if end.ID != "" {
		last = Place{time.Unix(0, end.At), end.ID}
	}
	return list, last, more
}

// Place is a cursor in a list of instances that is ordered by time: the time and the id of an instance. The zero value is the beginning.
type Place struct {
	At time.Time
	ID string
}

// Only is a filter for a search of instances. An instance must meet all conditions that are set. The search skips the instances that do not
// at almost no cost.
type Only struct {
	// OffModel selects the instances that have deviated from their model.
	OffModel bool
	// Overdue selects the instances that wait for a step whose deadline has passed, by a rule or by a timeout.
	Overdue bool
	// Findings selects the instances that have a forbidden step, or a broken or an overdue rule. It is not exact: instances that deviate in
	// other ways may be selected too.
	Findings bool
	// Since selects the instances whose last step or, if Created is set, whose creation is later than this time. Zero selects all.
	Since   time.Time
	Created bool
	// Until selects the instances whose last step is not later than this time. Zero selects all.
	Until time.Time
	// Unfinished selects the instances that are not in a terminal state (Candidate.Terminal is false).
	Unfinished bool
	// WithoutSteps makes the search cheaper, since it does not read long histories from the store. The caller must then not ask the found
	// instances for their steps.
	WithoutSteps bool
	// Sieve is a filter on the metadata of instances, or nil. An instance that it rules out is recorded in the Sieve
	// and not returned, but still counts against the limit on the instances of a page.
	Sieve *sieve.Sieve
}

// steps returns which steps a search with this filter must read for each instance that it finds: all, or nil for none.
func (o Only) steps() StepChoice {
	if o.WithoutSteps {
		return nil
	}
	return allSteps
}

// Candidate is an instance that a search has found, and that the caller may filter further, for example by a user's expression.
type Candidate struct {
	*InstanceView
	// Terminal is set if the instance has finished, or may have: its learned model ends in the instance's state, and the specification does
	// not say otherwise. A state that the specification can leave is never terminal.
	Terminal bool
}

// viewMemoryBytes is the memory that a reader's view of an instance holds, in bytes, by which a page of a search is kept small. The alias lets
// InstanceView embed sieve.Weight without gaining an exported field.
type viewMemoryBytes = sieve.Weight

// candidates runs a search for instances, and returns views of those that also pass its filter on metadata (Only.Sieve), if it has one. It
// ends the page early once the views take too much memory, or as many instances have passed as that filter allows. If more is set, the next
// page begins after the cursor last. It takes the read lock.
func (s *Shard) candidates(q instanceSearch) (list []Candidate, last recordstore.ListCursor, more bool) {
	if by := q.only.Sieve; by != nil && by.ID != "" {
		return s.appendCandidate(nil, machine.Key{Namespace: q.namespace, ID: by.ID}, q.only.steps()), recordstore.ListCursor{}, false
	}
	var cutAt *recordstore.ListCursor
	bytes := 0
	last, more = s.findInstances(q, func(hits []listedInstanceRecord) {
		for i, h := range hits {
			if q.only.Sieve.IsFull(len(list)) || bytes >= sieve.MaxBytes {
				cutAt = &hits[i-1].ListCursor
				return
			}
			ruledOut := h.sift(q.only.Sieve)
			if ruledOut {
				continue
			}
			if r := s.records.RecordOf(h.CacheEntry); r != nil {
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

// appendCandidate appends the live instance of an identifier to list, if there is one. It takes the read lock.
func (s *Shard) appendCandidate(list []Candidate, key machine.Key, steps StepChoice) []Candidate {
	defer recordstore.EndAtFailedRead()
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	if r := s.records.Peek(key); r != nil && r.Live != nil {
		return append(list, s.candidate(r, steps))
	}
	return list
}

// candidate returns the view of a record's live instance with the chosen steps, and whether it has finished. The caller holds the lock.
func (s *Shard) candidate(r *judge.InstanceRecord, steps StepChoice) Candidate {
	v := addDeadlinesToView(&s.judge, s.viewOf(r), r.Live)
	readViewSteps(s.records, v, r, steps)
	v.viewMemoryBytes = viewMemoryBytes(recordstore.ViewBytes(r))
	return Candidate{v, s.judge.TerminalStatusOf(s.judge.Spec(r.Spec), r.Live.State) >= judge.UnconfirmedEnd}
}

// viewOf returns a reader's view of the live instance in r, still without the times of its timeout and its pruning (addDeadlinesToView).
// The caller holds the lock. If r is a long record, the view reads its steps from the store on demand, so the caller must load the needed
// ones (readViewSteps) before it releases the lock.
func (s *Shard) viewOf(r *judge.InstanceRecord) *InstanceView {
	in := r.Live
	v := &InstanceView{
		version: s.judge.Spec(in.Spec), versionSpans: s.judge.VersionSpansOf(r), Adopted: in.Adopted,
		positions: r.Positions.Clone(), rows: in.Rows, OrderUnknown: in.OrderUnknown, latestSeq: in.Latest(),
		LacksStep: len(in.Missing) > 0 || in.Possible.GetExcused() || in.Possible.GetUnplaced(), missing: in.Missing,
		StateUnknown:       judge.FaultExcuser{Version: s.judge.Spec(in.Spec), In: in}.StateUnknown(),
		possibleDeviations: in.PossibleDeviations(), resynced: in.Possible.GetResynced(), unplaced: in.Possible.GetUnplaced(),
		Key: r.Key, Incarnation: in.Incarnation, Spec: in.Spec, CreatedAt: time.Unix(0, in.CreatedAt),
		Seq: in.Seq, State: in.State, OffModel: in.OffModel, Awaiting: in.Awaiting,
		FirstKept: in.History.First, history: in.History, run: in.Run, rules: rules.Clone(in.Rules),
	}
	v.RunViolation, v.Conformance = v.version.ViolationMessage(in.Run.ViolationFoundBy(in.Seq)), v.version.ConformanceOf(in)
	if v.RunViolation == nil {
		v.RunViolation = v.versionSpans.LatestViolation()
	}
	v.Held, v.Lost, v.timedOutSeq = s.heldViews(r, r.Key), r.Lost, in.TimedOut
	if len(v.Held) > 0 {
		v.held = s.heldStepsOf(r.Key)
		v.Conformance = conformance.Worse(v.Conformance, conformance.Pending)
	}
	v.UpdatedAt = time.Unix(0, in.UpdatedAt())
	if in.History.Has(v.latestSeq) {
		v.EventTime = judge.EventTime(in.History.At(v.latestSeq).EventTime)
	}
	v.deviations = in.Deviations
	v.Meta = in.Meta.Map()
	return v
}

// addDeadlinesToView adds to v, a reader's view of a live instance, when the instance times out, whether it has, and when it will be
// pruned. It returns v.
func addDeadlinesToView(j *judge.Judge, v *InstanceView, in *judge.Instance) *InstanceView {
	version := j.Spec(in.Spec)
	v.TimedOut = in.TimedOut == in.Latest()
	if at, ok := j.DeadlineOf(judge.TimeoutDeadline, in); ok && j.DeadlineApplies(version, judge.TimeoutDeadline, in.State) {
		v.Deadline = time.Unix(0, at)
	} else if due := in.Rules.GetIdleDue(); v.TimedOut && due != 0 {
		v.Deadline = time.Unix(0, due)
	} else if v.TimedOut {
		v.Deadline = v.UpdatedAt.Add(time.Duration(version.TimeSettings.Timeout))
	}
	for _, d := range in.Rules.GetDeadlines() {
		if d.Rule == rules.StateTimeout && version.RuleSet.OwnsTimeout(in.Rules, in.State) {
			v.Deadline, v.TimedOut = time.Unix(0, d.Due), d.Overdue
		}
	}
	if at, ok := j.DeadlineOf(judge.PruneDeadline, in); ok && j.DeadlineApplies(version, judge.PruneDeadline, in.State) {
		v.PruneAt = time.Unix(0, at)
	}
	return v
}

// readViewSteps loads from the store those segments of a long record r that a reader's view v of its instance needs. The parameter steps
// chooses the steps, and nil means none. Afterwards the view reads no more segments, since it is used without the lock.
func readViewSteps(rs *recordstore.RecordCache, v *InstanceView, r *judge.InstanceRecord, steps StepChoice) {
	if !recordstore.HasSegments(r) {
		return
	}
	h := &r.Live.History
	if steps != nil {
		from, through := steps(h.First, v.Seq)
		from, through = max(from, h.First), min(through, v.Seq)
		needsAll := from == h.First && through == v.Seq
		if needsAll || v.version.RuleSet.Encoding() != nil {
			rs.ReadAll(r, recordstore.StepList)
		}
		for seq := from; seq <= through && !needsAll; seq++ {
			version, run := v.versionSpans.At(seq, v.version, v.run)
			// The call is made only to load segments: those of the step, and of the earlier steps on which its verdict depends.
			version.ConformanceAt(h, run, seq)
		}
	}
	v.history = *h
	v.resynced = v.hadGap()
	v.history.Steps.EndReading()
}

// Held lists the held steps of an identifier in the order in which they arrived, even if no instance uses the
// identifier yet.
func (s *Shard) Held(key machine.Key) []*HeldView { return s.HeldFor(key, nil) }

// HeldFor lists the held steps of an identifier for a caller that may see only the specifications in specs; none means all. It leaves out
// the steps that may be meant for another specification.
func (s *Shard) HeldFor(key machine.Key, specs []string) (list []*HeldView) {
	defer recordstore.EndAtFailedRead()
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	rec := s.records.Peek(key)
	for _, st := range s.heldStepsOf(key).all() {
		if scopeOf(st.cmd).Within(specs) {
			list = append(list, s.heldView(rec, st))
		}
	}
	return list
}

// Lost lists the held steps of an identifier that could not be applied, the oldest first, even if no instance uses the identifier. specs
// are the only specifications that the caller may see; none means all. The caller must not change the steps.
func (s *Shard) Lost(key machine.Key, specs []string) []*statev1.LostStepRecord {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	rec := s.records.Peek(key)
	if rec == nil || refuseOutsideScope(rec, specs) != nil {
		return nil
	}
	if rec.Spec.Name != "" {
		return rec.Lost
	}
	return slices.DeleteFunc(slices.Clone(rec.Lost), func(l *statev1.LostStepRecord) bool { return !machine.SpecScope(l.GetSpecs()).Within(specs) })
}

// Uninitialised lists up to limit identifiers of a namespace that have held steps but no instance, and whose first held step arrived before
// the given time. Each id is greater than the parameter after and, unless the parameter through is empty, not greater than that. Each view
// has only the key, the held steps, the conformance pending, and the arrival of the first held step as CreatedAt and UpdatedAt.
func (s *Shard) Uninitialised(namespace, after, through string, before time.Time, limit int) (list []*InstanceView) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	s.held.Ascend(&heldSteps{key: machine.Key{Namespace: namespace, ID: after}}, func(h *heldSteps) bool {
		if h.key.Namespace != namespace || through != "" && h.key.ID > through || len(list) == limit {
			return false
		}
		first := time.Unix(0, h.steps[0].arrived)
		if h.key.ID == after || !first.Before(before) {
			return true
		}
		if rec := s.records.Peek(h.key); rec == nil || rec.Live == nil {
			list = append(list, &InstanceView{Key: h.key, CreatedAt: first, UpdatedAt: first, Conformance: conformance.Pending, Held: s.heldViews(rec, h.key)})
		}
		return true
	})
	return list
}

// Waiting returns the instances of a namespace whose first held step arrived before the given time, in the order of their ids. Each id is
// greater than the parameter after and, unless the parameter through is empty, not greater than that. It looks at up to limit identifiers,
// and at fewer if their instances are large. If more are left, cut is the last id that it has looked at.
func (s *Shard) Waiting(namespace, after, through string, before time.Time, limit int) (list []Candidate, cut string) {
	keys, more := s.waitingKeys(namespace, after, through, before, limit)
	bytes := 0
	// Each instance may need a read of the store, so the lock is taken anew for each, and Apply can run in between.
	for i, key := range keys {
		if bytes >= sieve.MaxBytes {
			return list, keys[i-1].ID
		}
		had := len(list)
		list = s.appendCandidate(list, key, allSteps)
		if len(list) > had {
			bytes += sieve.BytesOf(list[had])
		}
	}
	if more {
		cut = keys[len(keys)-1].ID
	}
	return list, cut
}

// waitingKeys returns up to limit identifiers whose first held step arrived before the given time, and whether there are more. Each id is
// greater than the parameter after and, unless the parameter through is empty, not greater than that. It takes the read lock.
func (s *Shard) waitingKeys(namespace, after, through string, before time.Time, limit int) (keys []machine.Key, more bool) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	s.held.Ascend(&heldSteps{key: machine.Key{Namespace: namespace, ID: after}}, func(h *heldSteps) bool {
		if h.key.Namespace != namespace || through != "" && h.key.ID > through {
			return false
		}
		if h.key.ID != after && time.Unix(0, h.steps[0].arrived).Before(before) {
			if more = len(keys) >= max(limit, 1); !more {
				keys = append(keys, h.key)
			}
		}
		return !more
	})
	return keys, more
}

// heldViews lists the held steps of an identifier in the order in which they arrived.
func (s *Shard) heldViews(rec *judge.InstanceRecord, key machine.Key) []*HeldView {
	h := s.heldStepsOf(key)
	if h == nil {
		return nil
	}
	list := make([]*HeldView, len(h.steps))
	for i, st := range h.steps {
		list[i] = s.heldView(rec, st)
	}
	return list
}

// heldView describes a held step for readers. rec is the record of its identifier, and may be nil.
func (s *Shard) heldView(rec *judge.InstanceRecord, st heldStep) *HeldView {
	v := &HeldView{
		RequestID: st.cmd.GetRequestId(), Action: st.cmd.GetAction(), State: st.cmd.GetToState(), Data: rules.Data(st.cmd.GetData()),
		WaitsFor: s.causesOf(rec, st.cmd).missing, Time: time.Unix(0, st.arrived), Until: time.Unix(0, st.until), Stamp: provenance.Stamp(st.cmd.GetStamp()),
	}
	if at := st.cmd.GetEventTime(); at != 0 {
		v.EventTime = time.Unix(0, at)
	}
	return v
}
