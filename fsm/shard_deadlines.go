package fsm

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/bug"
	"github.com/spexio/spex/internal/verdict/impact"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Due is an instance with a deadline that has passed, or an identifier with a held step whose time to wait is up. The timers of the shard's
// leader get these from Shard.Due, and propose a command for each (Due.Command).
type Due struct {
	// Ref is the last step of the instance whose deadline has passed.
	Ref machine.StepRef
	// Prune is set when the instance must be pruned. Held is set when the hold of a step of the identifier has ended; there may be no
	// instance then, and Ref has only the key. If neither is set, a timeout or a missed deadline of a rule must be reported.
	Prune, Held bool
	// At is the deadline that has passed.
	At time.Time
	// until is the watermark of the instance's specification, if that is in the past, and else 0. The command that acts on this Due lets
	// only deadlines before it pass, since a step that meets a later one may not have been read yet.
	until int64
}

// Command returns the command that makes the shard act on the passed deadline: end a hold, prune, or report. The shard checks the deadline
// again, by the time of the log entry. So the command does nothing if it is a repetition or comes too late, for example because the
// instance has taken a step since.
func (d Due) Command() *statev1.Command {
	if d.Held {
		return &statev1.Command{Kind: &statev1.Command_EndHold{EndHold: &statev1.EndHold{Key: d.Ref.Key.Proto()}}}
	}
	if d.Prune {
		return &statev1.Command{Kind: &statev1.Command_PruneInstance{PruneInstance: &statev1.PruneInstance{Step: d.Ref.Proto()}}}
	}
	return &statev1.Command{Kind: &statev1.Command_FireTimeout{FireTimeout: &statev1.FireTimeout{Step: d.Ref.Proto(), Until: d.until}}}
}

// Due lists up to limit instances whose deadline is strictly before now: held steps whose time is up first, then timeouts, then deadlines
// of rules, then prunes. If it lists none, next is the earliest deadline that is still to come, or zero if there is none. A later change of
// an instance or of a model may add an earlier deadline, which Shard.Soonest then returns.
//
// The time that Due takes grows with the number of pairs of specification and state that have instances with deadlines, and with the cache,
// not with the number of instances.
//
// Deadlines are part of the state, because a timer in memory would be lost with its process. Whether a state is terminal depends on the
// model, and changes for all its instances at once. So Due asks once for each bucket whether its deadlines count (Judge.DeadlineApplies).
func (s *Shard) Due(now time.Time, limit int) (due []Due, next time.Time) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.listDue(now, limit, nil, judge.DeadlineKinds)
}

// DueBehind lists up to limit passed deadlines for the timers of a leader, or else returns the next one, as Due does. But it leaves out
// those that a step on its way may still meet: the deadlines after the watermarks in h, and all deadlines of a version whose steps are
// arriving long after they happened, as when a sender catches up after an outage.
func (s *Shard) DueBehind(now time.Time, limit int, h machine.Horizon) (due []Due, next time.Time) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.listDue(now, limit, s.judge.Backlogs.WrapHorizon(h, now.UnixNano()), judge.DeadlineKinds)
}

// DueWithoutPrunes lists ended holds, timeouts and missed deadlines for the timers of a leader, but no instances to prune, so that prunes
// can wait and come in batches. Like DueBehind, it leaves out the deadlines that a step on its way may still meet.
func (s *Shard) DueWithoutPrunes(now time.Time, limit int, h machine.Horizon) (due []Due, next time.Time) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.listDue(now, limit, s.judge.Backlogs.WrapHorizon(h, now.UnixNano()), judge.PruneDeadline)
}

// Unreported reports whether the leader's timers have yet to act on something that may become a finding: a deadline or a timeout lies
// before both now and its specification's watermark in h, or held steps have waited long enough for the sources.
func (s *Shard) Unreported(now time.Time, h machine.Horizon) bool {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	d := &deadlineSearch{
		judge:   &s.judge,
		records: s.records,
		now:     now.UnixNano(),
		horizon: h,
		soonest: machine.NoDeadline,
		passed:  recordstore.FirstNCollector[instanceDeadline]{Limit: 1, Compare: instanceDeadline.compare},
	}
	if err := d.run(judge.PruneDeadline); err != nil {
		s.fail(err)
	}
	return len(d.passed.Items) > 0 || s.sourceWaits().anyDue(h)
}

// listDue lists up to limit ended holds and passed deadlines, or else returns the next deadline. It leaves out the kinds of deadline from
// kindLimit on, and the deadlines after the watermarks in h, which may be nil. The caller holds the shard's lock.
func (s *Shard) listDue(now time.Time, limit int, h machine.Horizon, kindLimit judge.DeadlineKind) (due []Due, next time.Time) {
	if s.restore.inProgress() {
		return nil, time.Time{}
	}
	at, soonest := now.UnixNano(), int64(machine.NoDeadline)
	var nextLook int64
	isBehind := s.sourceWaits().behindTest(h)
	s.holdEnds.Scan(func(e heldStepDeadline) bool {
		if len(due) == limit || e.at >= at {
			soonest = max(e.at, nextLook)
			return false
		}
		if isBehind(e) {
			nextLook = at + int64(minSourceHold) // a backlog has thousands of such steps, and each look passes over them all
			return true
		}
		due = append(due, Due{Ref: machine.StepRef{Key: e.key}, Held: true, At: time.Unix(0, e.at)})
		return true
	})
	if len(due) != limit {
		d := &deadlineSearch{
			judge:   &s.judge,
			records: s.records,
			now:     at,
			horizon: h,
			soonest: soonest,
			passed:  recordstore.FirstNCollector[instanceDeadline]{Limit: math.MaxInt, Compare: instanceDeadline.compare},
		}
		if limit > 0 {
			d.passed.Limit = limit - len(due)
		}
		if err := d.run(kindLimit); err != nil {
			s.fail(err)
			return nil, time.Time{}
		}
		for _, p := range d.passed.Sorted() {
			due = append(due, Due{Ref: p.ref, Prune: p.kind == judge.PruneDeadline, At: time.Unix(0, p.at)})
			if until := d.passedBefore(p.spec); until < at {
				due[len(due)-1].until = until
			}
		}
		soonest = d.soonest
	}
	if len(due) == 0 && soonest != machine.NoDeadline {
		next = time.Unix(0, soonest)
	}
	return due, next
}

// Soonest returns the earliest deadline that the last log entry may have added, so that the timers can wake up for it; ok is false if it
// added none. The deadline may be one that the shard does not act on, such as a timeout in a terminal state. If the entry changed which
// deadlines the shard acts on, at is the Unix epoch, so that it is earlier than every deadline.
func (s *Shard) Soonest() (at time.Time, ok bool) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	// While a sender catches up on steps that happened long ago, no deadline passes, since the step that meets it is probably on its way.
	// So wake the timers only when no such step has come for two seconds (BacklogPause). Otherwise each of them would cause a search.
	if s.judge.Backlogs.LastStored == s.machine.Now && s.judge.SoonestDeadline != 0 {
		return time.Unix(0, max(s.judge.SoonestDeadline, s.machine.Now+judge.BacklogPause)), s.judge.SoonestDeadline != machine.NoDeadline
	}
	return time.Unix(0, s.judge.SoonestDeadline), s.judge.SoonestDeadline != machine.NoDeadline
}

// deadlineSearch is one search through the records of a shard for the deadlines that have passed, or else for the next one. It reads the
// changed records from the cache, and all others from the indexes of their buckets, which are sorted by time.
//
// It finds only deadlines that count, which are those that the shard acts on (Judge.DeadlineApplies). That depends on the specification, its
// model and the state, but not on the instance. So the search decides it once for each bucket, and a change of a model need not update any
// instance.
//
// For example, take a transition timeout of an hour, at 12:00. In the bucket of paid orders, the search reads those whose last step was
// before 11:00, and stops at the first later one, which gives the next deadline. It skips the bucket of delivered orders, a terminal state.
type deadlineSearch struct {
	judge   *judge.Judge
	records *recordstore.RecordCache
	now     int64
	// horizon gives the watermark of each specification. A later deadline has not passed, even if it is before now.
	horizon machine.Horizon
	// passed collects the deadlines that have passed. If they are too many, it keeps the first by kind, version, state and time.
	passed recordstore.FirstNCollector[instanceDeadline]
	// soonest is the earliest deadline that is still to come. It is exact only if the search finds no deadline that has passed.
	soonest int64
}

// run searches the shard's records, and leaves the passed deadlines in d.passed and the time of the next one in d.soonest. It leaves out
// the kinds of deadline from kindLimit on. It returns a panic as an error, which halts only the replica: the timers call it, and a panic
// there would end the whole node.
func (d *deadlineSearch) run(kindLimit judge.DeadlineKind) (err error) {
	defer bug.Catch(&err, "the search for deadlines")
	defer recordstore.CatchMalformed(&err, "the index of deadlines")
	for _, c := range d.records.Changed {
		if !d.matters(c.SoonestDeadline) {
			continue
		}
		in, version := &c.Summary, d.judge.Spec(c.Summary.Spec)
		for kind := range kindLimit {
			from := in.At
			if kind == judge.RuleDeadline {
				from = in.Due
			}
			if at := d.judge.DeadlineFromIndex(version, kind, from); in.Flags.Has(recordstore.FlagOfDeadline(kind)) && d.matters(at) &&
				d.judge.DeadlineApplies(version, kind, in.State) {
				d.add(instanceDeadline{kind, in.Spec, in.State, at, machine.StepRef{Key: c.Key, Incarnation: in.Incarnation, Seq: in.Seq}})
			}
		}
	}
	for kind := range kindLimit {
		for _, c := range d.records.Buckets {
			if !c.Flags.Has(recordstore.FlagOfDeadline(kind)) || c.VersionIsDropped(d.judge.Specs) {
				continue
			}
			if err := d.readBucket(c, kind); err != nil {
				return err
			}
		}
	}
	return nil
}

// readBucket collects the deadlines of one kind from the index of a bucket, earliest first, until one has not passed or it has as many as
// were asked for. It skips the records that have changed since the last checkpoint, which the search reads from the cache. It stores the
// time of the first index entry that it has found as the bucket's floor, where the next search begins to read.
func (d *deadlineSearch) readBucket(bucket *recordstore.IndexBucket, kind judge.DeadlineKind) error {
	version, floor, catchAll := d.judge.Spec(bucket.Spec), &bucket.Floors[kind], bucket.Flags.Has(recordstore.IsCatchAll)
	index, earliest := bucket.Index(recordstore.UpdatedKind), instanceDeadline{
		kind:  kind,
		spec:  bucket.Spec,
		state: bucket.State,
		at:    d.judge.DeadlineFromIndex(version, kind, floor.Load()),
	}
	if kind == judge.RuleDeadline {
		index.Kind, earliest.state = recordstore.DueKind, ""
	}
	if !d.matters(earliest.at) || !d.passed.Wants(earliest) || !catchAll && !d.judge.DeadlineApplies(version, kind, bucket.State) {
		return nil
	}
	first, found := int64(machine.NoDeadline), 0
	err := d.records.ScanIndex(d.records.Store, index, floor.Load(), machine.NoDeadline, false, func(entry *recordstore.IndexEntry) bool {
		key, state := machine.Key{Namespace: bucket.Spec.Namespace, ID: entry.ID}, cmp.Or(entry.State, bucket.State)
		if d.records.Overrides(key) || catchAll && !d.judge.DeadlineApplies(version, kind, state) {
			return true
		}
		at := d.judge.DeadlineFromIndex(version, kind, entry.At)
		d.add(instanceDeadline{kind, bucket.Spec, state, at, machine.StepRef{Key: key, Incarnation: entry.Incarnation, Seq: entry.Seq}})
		first, found = min(first, entry.At), found+1
		return at < d.passedBefore(bucket.Spec) && found < d.passed.Limit
	})
	if err == nil {
		floor.Store(first) // the next scan begins here, unless a checkpoint first writes changed records with earlier times
	}
	return err
}

// add takes a deadline that the search has found. If it has passed, it joins the results. Otherwise it may be the next one to wake up for.
func (d *deadlineSearch) add(found instanceDeadline) {
	if found.at >= d.now {
		d.soonest = min(d.soonest, found.at)
		return
	}
	if found.at >= d.passedBefore(found.spec) { // the watermark is behind, and nobody knows when it will get there: try again soon
		d.soonest = min(d.soonest, d.now+horizonRetryInterval)
		return
	}
	if found.kind == judge.RuleDeadline {
		found.state = ""
	}
	d.passed.Add(found)
}

// matters reports whether a deadline at the given time could change the result of the search: it is in the past, or no deadline has passed
// and it is the earliest so far.
func (d *deadlineSearch) matters(at int64) bool {
	return at < d.now || at < d.soonest && len(d.passed.Items) == 0
}

// passedBefore returns the time before which the deadlines of a version have passed: now, or its watermark if that is earlier.
func (d *deadlineSearch) passedBefore(key machine.SpecKey) int64 {
	return min(d.now, d.horizon.Of(key))
}

// horizonRetryInterval is how soon the timers search again if a deadline is in the past, but the watermark has not reached it yet.
const horizonRetryInterval = int64(250 * time.Millisecond)

// instanceDeadline is a deadline of the instance whose last step is ref. at is the last instant at which the next step is still in time, or
// at which the instance is still too young to be pruned. The deadline has passed only after that instant.
type instanceDeadline struct {
	kind judge.DeadlineKind
	spec machine.SpecKey
	// state is the state of the instance, by which timeouts and prunes are sorted. It is empty for the deadline of a rule.
	state string
	at    int64
	ref   machine.StepRef
}

// compare orders deadlines as Shard.Due lists them: by kind, version, state, time and instance.
func (d instanceDeadline) compare(o instanceDeadline) int {
	return cmp.Or(cmp.Compare(d.kind, o.kind), d.spec.Compare(o.spec), strings.Compare(d.state, o.state), cmp.Compare(d.at, o.at), d.ref.Compare(o.ref))
}

// TimeoutResult is the result of the command FireTimeout, which reports the passed timeout and deadlines of the instance whose last step is
// Ref.
type TimeoutResult struct {
	Ref machine.StepRef
	// Fired is set if a timeout or a missed deadline was reported. It is false if another step came, the deadline has not passed, the state
	// is terminal, or the timeout was reported before.
	Fired bool
}

// applyFire applies the command of the leader's timers for an instance. It reports the deadlines of rules that the instance has missed and,
// once for each step, that it has stayed in its state for too long. It then looks for an order of the steps that avoids the fault. If an
// earlier search for an order has left faults undecided, and no step has come for a while, it searches again.
//
// All inputs of the decision are replicated: the time of the log entry, the last step, and the model at this index.
func (s *Shard) applyFire(c *statev1.FireTimeout) machine.Result {
	res := &TimeoutResult{Ref: machine.StepRefOf(c.GetStep())}
	if rec := s.loadIfLastStep(res.Ref); rec != nil {
		res.Fired = s.fireDeadlines(rec, cmp.Or(c.GetUntil(), s.machine.Now))
		if res.Fired {
			s.reorderIfFaulty(rec, s.judge.Spec(rec.Spec), judge.OrderSearchTrigger{ByTimer: true})
			s.missingSteps().recordAwaitedCauses(rec, "")
			s.storeRecord(rec)
		}
		if at, due := rec.Live.PauseSearchAt(); due && at < s.machine.Now {
			s.reorderIfFaulty(rec, s.judge.Spec(rec.Spec), judge.OrderSearchTrigger{ByPause: true})
			rec.Live.Credit.DueInPause = false
			s.storeRecord(rec)
		}
	}
	return machine.Result{Value: res}
}

// fireDeadlines reports the deadlines and the timeout of an instance that lie before both the parameter until and the time of the log
// entry. It stores the instance's record if that has changed, and returns whether any of them had passed.
func (s *Shard) fireDeadlines(rec *judge.InstanceRecord, until int64) (fired bool) {
	fired, changed := s.judge.JudgeDeadlines(rec, until)
	if fired {
		s.missingSteps().excuseByStrayLosses(rec, judge.Arrival{})
	}
	if changed {
		s.storeRecord(rec)
	}
	return fired
}

// PruneResult is the result of the command PruneInstance, which removes the instance whose last step is Ref after its retention time.
type PruneResult struct {
	Ref machine.StepRef
	// Pruned is set if the command removed the instance. It is false if another step came, the retention time has not passed, the instance
	// must not be pruned in its state, or it was removed before.
	Pruned bool
}

// applyPrune removes an instance that has had no step for its retention time. Like a delete, it leaves a tombstone and a report.
func (s *Shard) applyPrune(c *statev1.PruneInstance) machine.Result {
	ref := machine.StepRefOf(c.GetStep())
	res := &PruneResult{Ref: ref}
	rec := s.loadIfLastStep(ref)
	if rec == nil {
		return machine.Result{Value: res}
	}
	at, over := s.judge.PastDeadline(judge.PruneDeadline, rec.Live, s.machine.Now)
	if !over {
		return machine.Result{Value: res}
	}
	res.Pruned = true
	s.countEarlyPruning(rec)
	s.judge.CountInstanceEnd(rec, impact.Pruned)
	s.judge.Report(&statev1.ReportRecord{
		Kind: typesv1.ReportKind_REPORT_KIND_PRUNED, Spec: rec.Spec.Proto(), Step: ref.Proto(),
		Transition: machine.TransitionProto(*rec.Live.History.At(rec.Live.Latest()).T),
		State:      rec.Live.State, Deadline: at,
	})
	if s.rememberInitRequest(rec, &rec.Window); s.machine.Level >= feature.Adoption && rec.Positions != nil {
		rec.PrunedIn = rec.Live.State
	}
	rec.Live, rec.Lost, rec.DeletedAt = nil, nil, s.machine.Now
	s.liveCount--
	s.storeRecord(rec)
	return machine.Result{Value: res}
}

// loadIfLastStep returns the record of the instance of ref if that instance is live and ref is still its last step, and nil otherwise.
func (s *Shard) loadIfLastStep(ref machine.StepRef) *judge.InstanceRecord {
	rec := s.loadRecord(ref.Key)
	if rec == nil || rec.Live == nil || rec.Live.Incarnation != ref.Incarnation || rec.Live.Seq != ref.Seq {
		return nil
	}
	return rec
}
