package webhook

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/panics"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// askEvery is how often a sender looks for findings that have settled, and askTimeout how long it waits for the shards.
	askEvery, askTimeout = time.Second, 3 * time.Second
	// readAhead is how long a finding waits at least. A sender that is behind needs that time to read its withdrawal.
	readAhead = 2 * time.Second
	// stall is a pause of the sender that shows that its node was stopped. Steps could not arrive meanwhile.
	stall = 6 * time.Second
	// maxAsked bounds the lists that are read at once, and maxListed the deviations in one.
	maxAsked, maxListed = 16, 10_000
	// placeEvery is how many findings share a cursor at least, so that a storm needs few cursors.
	placeEvery = 64
	// maxWaiting bounds NotifyState.Waiting.
	maxWaiting = 100
)

type specName struct{ namespace, name string }

func specOf(r *spexv1.Report) specName { return specName{r.GetNamespace(), r.GetSpec()} }

// settling holds findings back until they have settled. The state in the catalog does not have them, since it is bounded: its cursor
// stays before the first one, and the next sender reads them again.
type settling struct {
	queue settle.Queue
	// cursors has the places of the watch from which on the findings that wait can be read again, the oldest first.
	cursors []place
	// read has the last report of each shard.
	read map[uint32]lastRead
	// again is what the last sender had read beyond its cursor, until this one has too.
	again struct {
		read    map[uint32]uint64
		waiting []*statev1.WaitingFindings
	}
	// gap is when reports were last missed.
	gap time.Time

	// looked is when the sender last looked for settled findings, and resumed when a stall ended.
	looked, resumed time.Time
	// asked has when each specification was last asked about, and asking those whose list is being read.
	asked   map[specName]time.Time
	asking  map[specName]bool
	answers chan answer
}

// place is a cursor before the findings from a number on. order counts the responses before it.
type place struct {
	cursor string
	number uint64
	order  uint64
}

// lastRead is the id of a report, and the order of the place before it.
type lastRead struct{ id, order uint64 }

// answer is the list of the deviations of a specification whose findings wait.
type answer struct {
	spec specName
	// before is the number of the first finding that came after the question.
	before uint64
	list   *spexv1.ListDeviationsResponse
	err    error
}

func newSettling(state *statev1.NotifyState) *settling {
	s := &settling{
		cursors: []place{{cursor: state.GetCursor()}}, read: map[uint32]lastRead{},
		asked: map[specName]time.Time{}, asking: map[specName]bool{}, answers: make(chan answer, maxAsked),
	}
	s.again.read, s.again.waiting = maps.Clone(state.GetRead()), state.GetWaiting()
	return s
}

// takes reports whether a report must not count now: it waits, withdraws a finding that waited, or was counted by the last sender.
func (s *settling) takes(r *spexv1.Report, now time.Time) bool {
	repeated := r.GetId() != 0 && r.GetId() <= s.again.read[r.GetShard()]
	waited := slices.ContainsFunc(s.again.waiting, func(w *statev1.WaitingFindings) bool {
		about := w.GetSpec() == "" || specOf(r) == specName{w.GetNamespace(), w.GetSpec()}
		return about && r.GetTime().AsTime().UnixNano() >= w.GetSince()
	})
	s.pass(r.GetShard(), r.GetId())
	if repeated && !waited {
		return true
	}
	return s.queue.Take(r, now) || repeated
}

// miss notes that reports were dropped unread. The findings that had long waited with the last sender may be among them.
func (s *settling) miss(now time.Time) {
	s.gap = now
	for _, w := range s.again.waiting {
		since := time.Unix(0, w.GetSince())
		if w.GetSpec() != "" && now.Sub(since) > settle.Longest {
			s.queue.TakeGap(w.GetNamespace(), w.GetSpec(), since, now)
		}
	}
}

// pass notes that a shard is read up to an id.
func (s *settling) pass(shard uint32, id uint64) {
	s.read[shard] = lastRead{id, s.cursors[len(s.cursors)-1].order}
	if id >= s.again.read[shard] {
		delete(s.again.read, shard)
	}
	if len(s.again.read) == 0 {
		s.again.waiting = nil
	}
}

// advance notes the cursor after a response.
func (s *settling) advance(cursor string) {
	last := s.cursors[len(s.cursors)-1]
	next := place{cursor, s.queue.Added(), last.order + 1}
	n := len(s.cursors)
	if last.number == next.number || n > 1 && last.number-s.cursors[n-2].number < placeEvery {
		s.cursors = s.cursors[:n-1]
	}
	s.cursors = append(s.cursors, next)
}

// trim forgets the places that no finding needs, and returns since when the findings of each specification wait.
func (s *settling) trim() map[specName]int64 {
	since, first := map[specName]int64{}, s.queue.Added()
	for h := range s.queue.All() {
		first = min(first, h.Number)
		if at, known := since[specOf(h.Report)]; !known || h.First.UnixNano() < at {
			since[specOf(h.Report)] = h.First.UnixNano()
		}
	}
	for len(s.cursors) > 1 && s.cursors[1].number <= first {
		s.cursors = s.cursors[1:]
	}
	return since
}

// save writes into a state where the next sender continues.
func (s *settling) save(state *statev1.NotifyState) {
	since := s.trim()
	state.Cursor, state.Read, state.Waiting = s.cursors[0].cursor, map[uint32]uint64{}, nil
	for shard, last := range s.read {
		if last.order >= s.cursors[0].order {
			state.Read[shard] = last.id
		}
	}
	maps.Copy(state.Read, s.again.read)
	state.Waiting = slices.Clone(s.again.waiting)
	for spec, at := range since {
		state.Waiting = append(state.Waiting, &statev1.WaitingFindings{Namespace: spec.namespace, Spec: spec.name, Since: at})
	}
	if len(state.Waiting) > maxWaiting { // the next sender may then count a finding twice
		all := &statev1.WaitingFindings{Since: math.MaxInt64}
		for _, w := range state.Waiting {
			all.Since = min(all.Since, w.GetSince())
		}
		state.Waiting = []*statev1.WaitingFindings{all}
	}
}

// look returns the findings that wait no longer, and begins to ask about those that are old enough to have settled.
func (s *settling) look(ctx context.Context, tasks *sync.WaitGroup, c Cluster, settleTime time.Duration, now time.Time) []*settle.WaitingFinding {
	if now.Sub(s.looked) > stall && !s.looked.IsZero() {
		s.resumed = now
	}
	s.looked = now
	s.trim()
	ripe := func(h *settle.WaitingFinding) bool {
		return now.Sub(h.Last) >= settleTime && now.Sub(h.Arrived) >= readAhead && now.Sub(s.resumed).Abs() >= settle.Quiet
	}
	due := map[specName]time.Time{}
	for h := range s.queue.All() {
		if spec := specOf(h.Report); ripe(h) {
			due[spec] = s.asked[spec]
		}
	}
	s.asked = due
	for _, spec := range slices.SortedFunc(maps.Keys(due), func(a, b specName) int { return due[a].Compare(due[b]) }) {
		if !s.asking[spec] && len(s.asking) < maxAsked {
			s.asking[spec], s.asked[spec] = true, now
			a := answer{spec: spec, before: s.queue.Added()}
			ids := s.waitingIDs(spec)
			tasks.Go(func() { s.answers <- ask(ctx, c, ids, a) })
		}
	}
	return s.queue.Release(func(h *settle.WaitingFinding) bool { return now.Sub(h.Arrived) >= settle.Longest })
}

// waitingIDs returns the deviations of the findings of a specification that wait, also of the young ones: learn drops a finding whose
// deviation is not listed. If a request cannot name that many, it returns nil, which asks for all.
func (s *settling) waitingIDs(spec specName) []string {
	ids := map[string]bool{}
	for h := range s.queue.All() {
		if specOf(h.Report) == spec {
			ids[cmp.Or(h.Report.GetDeviationId(), triage.NoID)] = true
		}
		if len(ids) > api.MaxDeviationIDs {
			return nil
		}
	}
	return slices.Sorted(maps.Keys(ids))
}

// ask fills in an answer.
func ask(ctx context.Context, from Cluster, ids []string, a answer) (done answer) {
	defer panics.Recover(func(p *panics.Panic) { done, done.err = a, p })
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	a.list, a.err = from.ListDeviations(ctx, &spexv1.ListDeviationsRequest{
		Namespace: a.spec.namespace, Spec: a.spec.name, Ids: ids, OnlyList: true, Limit: maxListed,
		Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Settling: &spexv1.Settling{OnlyTime: true},
	})
	return a
}

// learn returns the findings that have settled by an answer. It drops those whose deviation is gone: a storm may have pushed their
// withdrawals out of the reports before the sender read them.
func (s *settling) learn(a answer, now time.Time) []*settle.WaitingFinding {
	delete(s.asking, a.spec)
	until := triage.SettledUntil(a.list.GetChecked(), a.spec.name)
	silent := map[uint32]bool{}
	for _, f := range a.list.GetFailures() {
		silent[f.GetShard()] = true
	}
	settled := s.queue.Release(func(h *settle.WaitingFinding) bool {
		asked := specOf(h.Report) == a.spec && h.Number < a.before && !silent[h.Report.GetShard()]
		return asked && !h.Last.After(until) && now.Sub(h.Arrived) >= readAhead
	})
	if triage.Incomplete(a.list) != nil || a.list.GetListTruncated() || a.list.GetTruncated() {
		return settled
	}
	listed := map[string]bool{"": true} // an unchecked rule is no deviation
	for _, d := range a.list.GetList() {
		listed[d.GetId()] = true
	}
	return slices.DeleteFunc(settled, func(h *settle.WaitingFinding) bool { return !listed[h.Report.GetDeviationId()] })
}

// mayBeUntold reports whether a report withdraws a finding that may never have counted, although it did not wait.
func (s *settling) mayBeUntold(r *spexv1.Report, now time.Time) bool {
	// Only the first step of an instance at which a rule is unchecked has a report.
	return r.GetFinding().GetKind() == typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED || now.Sub(s.gap) < settle.Longest
}
