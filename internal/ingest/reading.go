package ingest

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/verdict/provenance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The bits of an index of readings.shared.
const (
	firstStep = 1 << iota
	lastStep
	inOrder
	sourceTime
	keyedByID
	unasked
	allReadings
)

// readings tells Spex how each step was read. attach is for one goroutine at a time, and the other methods for any.
type readings struct {
	mapping *mapping.Mapping
	// again is when the run began if it reads again, and otherwise 0.
	again int64
	// severalStreams is set if the steps of an instance may be read in any order among several topics, partitions or files.
	severalStreams bool
	// listsDrops is set if the cluster has feature.ListedDrops, and so knows the fields of that level.
	listsDrops atomic.Bool
	// shared has the messages that steps share.
	shared atomic.Pointer[[allReadings]*typesv1.Reading]
	// commits and rows belong to attach.
	commits commitReadings
	rows    rowReadings

	// mu guards the fields below, which are for a run that reads again.
	mu sync.Mutex
	// spans has what the run has read of each source, and latest its latest event time.
	spans  map[string]span
	latest int64
	// owed has how far the replaced instances had come in each source.
	owed map[string]debt
}

type span struct{ first, last uint64 }

type debt struct {
	major uint64
	// until is the latest event time, or 0 if there was none.
	until int64
}

// begin makes steps have readings from now on. recovered is the last recovery that the run knows of.
func (rs *readings) begin(recovered int64) {
	var all [allReadings]*typesv1.Reading
	for i := range all {
		all[i] = &typesv1.Reading{First: i&firstStep != 0, Last: i&lastStep != 0, Mapping: rs.mapping.Checksum, Again: rs.again, Recovered: recovered}
		all[i].SourceTime, all[i].SeveralStreams = i&sourceTime != 0, rs.severalStreams && i&keyedByID == 0
		all[i].Unasked = i&unasked != 0
		if skew := rs.mapping.ClockSkew; i&inOrder == 0 {
			all[i].SkewMillis, all[i].AllowedSkewMillis = uint64(skew.Any.Milliseconds()), uint64(skew.Allowed.Milliseconds())
		}
	}
	rs.shared.Store(&all)
}

// attach gives the steps of a record their readings. If the first step is a copy, Spex takes the others for copies too. So a record with
// a list has no first step: an earlier copy may be stored only in part, and its elements may be events of their own.
func (rs *readings) attach(steps []*spexv1.TransitionRequest, r *source.Record, hasList bool) {
	shared := rs.shared.Load()
	if r.Ready != nil {
		step := r.Ready.Step
		step.Reading = rs.rows.of(shared[inOrder], r.Ready.Delivery)
		if r.Database != 0 {
			step.Reading = rs.commits.of(inOrder, step.Reading, r, step.EventTime)
		}
		return
	}
	if rs.again != 0 {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.pass(rs.mapping.SourceOf(r.Position.Stream), r.Position.Offset)
	}
	var transaction *typesv1.Transaction
	if r.Transaction.ID != "" {
		transaction = &typesv1.Transaction{Id: provenance.Clean(r.Transaction.ID, provenance.MaxName), Changes: provenance.Clean(r.Transaction.Changes, provenance.MaxChanges)}
	}
	for i, step := range steps {
		step.Transaction = transaction
		at := step.Position
		if at == nil {
			if !step.Reading.GetSkipped() {
				step.Reading = nil
			}
			continue
		}
		sibling := func(o *spexv1.TransitionRequest) bool {
			return o.Id == step.Id && o.Position.GetSource() == at.Source && o.Position.GetMajor() == at.Major
		}
		kind := 0
		if !hasList && !slices.ContainsFunc(steps[:i], sibling) {
			kind |= firstStep
		}
		if !slices.ContainsFunc(steps[i+1:], sibling) {
			kind |= lastStep
		}
		ofRows := rs.mapping.Source.Abilities().OfRows
		if !at.Global || r.Kind != source.Change || ofRows {
			kind |= inOrder
		}
		if !at.Global && step.EventTime != nil && step.EventTime.AsTime().Equal(r.Time) {
			kind |= sourceTime
		}
		if isKeyedBy(r, step, ofRows) {
			kind |= keyedByID
		}
		if rs.isUnasked(step) {
			kind |= unasked
		}
		common := shared[kind]
		if r.Database != 0 || r.LogPlace != nil {
			common = rs.commits.of(kind, common, r, step.EventTime)
		}
		if step.Reading == nil && rs.again == 0 {
			step.Reading = common
			continue
		}
		step.Reading = merged(common, step.Reading)
		if !rs.listsDrops.Load() {
			step.Reading.Loops = nil
		}
		if rs.again == 0 {
			continue
		}
		if step.Reading.From = rs.pass(at.Source, at.Major).first; !at.Global {
			step.Reading.From = at.Major
		}
		if step.EventTime != nil {
			rs.latest = max(rs.latest, step.EventTime.AsTime().UnixNano())
		}
	}
}

// attachSwept gives a reading to the step for an instance whose row is gone without a record, if Spex needs one.
func (rs *readings) attachSwept(step *spexv1.TransitionRequest) {
	if rs.isUnasked(step) {
		step.Reading = rs.shared.Load()[inOrder|keyedByID|unasked]
	}
}

func (rs *readings) isUnasked(step *spexv1.TransitionRequest) bool {
	return rs.listsDrops.Load() && rs.mapping.Unasked(step)
}

// isKeyedBy reports whether the id of an instance, perhaps without a prefix, has chosen the stream of a record. No other stream then has
// steps of that instance, so none need wait. A row that has the instance's state, or deletes it, has the instance's key.
func isKeyedBy(r *source.Record, step *spexv1.TransitionRequest, ofRows bool) bool {
	prefix := len(step.Id) - len(r.StreamKey)
	endsWithKey := prefix >= 0 && step.Id[prefix:] == string(r.StreamKey)
	isOwnRow := ofRows && (step.Forget || step.ToState != "")
	return len(r.StreamKey) > 0 && (endsWithKey || isOwnRow)
}

// pass notes that a position is read.
func (rs *readings) pass(source string, major uint64) span {
	s, known := rs.spans[source]
	if !known {
		s.first = major
	}
	s.last = max(s.last, major)
	rs.spans[source] = s
	return s
}

// replaced notes what the run must read to bring back the steps of an instance.
func (rs *readings) replaced(res *typesv1.ReadingResult) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, at := range res.GetReplaced() {
		d := rs.owed[at.Source]
		rs.owed[at.Source] = debt{max(d.major, at.Major), max(d.until, res.GetReplacedUntil())}
	}
}

// endsEarly reports whether replaced instances had steps that are later than all that the run has read. The same records may have
// come in another input, such as a sorted copy: then their times tell.
func (rs *readings) endsEarly() bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for source, d := range rs.owed {
		if s, known := rs.spans[source]; (!known || s.last < d.major) && (d.until == 0 || rs.latest < d.until) {
			return true
		}
	}
	return false
}

// merged returns a shared reading with what the mapping has said about a step, which may be nil. proto.Merge takes much longer.
func merged(shared, own *typesv1.Reading) *typesv1.Reading {
	r := &typesv1.Reading{Existed: own.GetExisted(), EarlierState: own.GetEarlierState(), Skipped: own.GetSkipped(), Loops: own.GetLoops()}
	r.Deletion, r.FinishedIn, r.WholeHistory = own.GetDeletion(), own.GetFinishedIn(), own.GetWholeHistory()
	r.RowTime, r.RowTimeIsCreation, r.FallbackTime = own.GetRowTime(), own.GetRowTimeIsCreation(), own.GetFallbackTime()
	copyShared(r, shared)
	return r
}

// copyShared copies the fields that steps may share.
func copyShared(to, from *typesv1.Reading) {
	to.First, to.Last, to.Mapping, to.Unasked = from.First, from.Last, from.Mapping, from.Unasked
	to.SkewMillis, to.AllowedSkewMillis = from.SkewMillis, from.AllowedSkewMillis
	to.Again, to.Recovered, to.SourceTime, to.SeveralStreams = from.Again, from.Recovered, from.SourceTime, from.SeveralStreams
	to.Database, to.CommitTime, to.LogPlace = from.Database, from.CommitTime, from.LogPlace
	to.Outbox, to.Round, to.OtherSources, to.OthersStored = from.Outbox, from.Round, from.OtherSources, from.OthersStored
}
