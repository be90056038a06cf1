package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/sieve"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// lazyMigrator has what a shard does about heirs.
type lazyMigrator struct {
	shard *Shard
	judge *judge
	entry *entryInfo
}

func (s *Shard) lazyMigrator() lazyMigrator {
	return lazyMigrator{shard: s, judge: &s.judge, entry: &s.machine.entryInfo}
}

// appoint makes a version the heir of some others. That version loses its own heir, since instances are to move there.
func (s lazyMigrator) appoint(to *specVersionState, superseded []uint64, until int64) {
	if s.entry.level < feature.Heirs {
		return
	}
	for _, version := range superseded {
		if sv := s.judge.spec(SpecKey{to.key.Namespace, to.key.Name, version}); sv != nil && sv.definition != nil {
			sv.successor = successorVersion{record: &statev1.Heir{Version: to.key.Version, Since: s.entry.now, Until: until}}
		}
	}
	to.successor = successorVersion{}
}

// successorOf returns the heir of a version, or nil. p may be nil.
func (s lazyMigrator) successorOf(version *specVersionState) *specVersionState {
	if version == nil || version.successor.record == nil {
		return nil
	}
	to, err := s.shard.specForMigration(SpecKey{version.key.Namespace, version.key.Name, version.successor.record.Version})
	if err != nil {
		return nil
	}
	return to
}

// isAwaited reports whether a version is the heir of one that is in use.
func (s lazyMigrator) isAwaited(version *specVersionState) bool {
	for _, other := range s.judge.specs {
		if other.uses > 0 && s.successorOf(other) == version {
			return true
		}
	}
	return false
}

// withPredecessors returns the superseded versions of a migration, and the versions whose instances are due to move to one of them. So no
// heir gets an heir. After the first page, the heir of such a version is the target. withPredecessors takes the lock for reading.
func (s lazyMigrator) withPredecessors(to SpecKey, superseded []uint64) []uint64 {
	if len(superseded) == 0 {
		return nil
	}
	s.shard.machine.mu.RLock()
	defer s.shard.machine.mu.RUnlock()
	all := slices.Clone(superseded)
	for key, version := range s.judge.specs {
		next := s.successorOf(version)
		if next == nil || talliedSpec(key) != talliedSpec(to) {
			continue
		}
		if next.key == to || slices.Contains(superseded, next.key.Version) {
			all = append(all, key.Version)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// dueTo returns the heir to which the instance of a record would move now, or nil. rec may be nil.
func (s lazyMigrator) dueTo(rec *instanceRecord) *specVersionState {
	if rec.instance() == nil {
		return nil
	}
	from := s.judge.spec(rec.spec)
	to := s.successorOf(from)
	if to == nil || rec.live.createdAt > from.successor.record.Since {
		return nil
	}
	if why, _ := s.shard.whyStays(rec, to); why != "" {
		return nil
	}
	return to
}

// migrateIfDue moves the instance of a record to the heir of its version, if it can, and returns the record as it is then. rec may be nil.
func (s lazyMigrator) migrateIfDue(rec *instanceRecord) *instanceRecord {
	to := s.dueTo(rec)
	if to == nil {
		return rec
	}
	from := s.judge.spec(rec.spec)
	if from.successor.change == nil {
		from.successor.change = rules.Compare(from.ruleSet, to.ruleSet)
	}
	s.shard.migrate(rec, to, from.successor.change, min(from.successor.record.Until, s.entry.now))
	return s.shard.loadRecord(rec.key)
}

// A lazyMigration tells which instances need not move to an heir before their next step. It serves one read, which holds the lock for each call.
type lazyMigration struct {
	shard      *Shard
	to         SpecKey
	superseded []uint64
	// rests has the results of restsIn, by version and state.
	rests map[bucketKey]bool
}

// skips reports whether a migration can pass over the instances of a class.
func (d *lazyMigration) skips(c *bucketKey) bool { return c.spec == d.to || d.defers(c) }

func (d *lazyMigration) defers(c *bucketKey) bool {
	if c.flags.has(isCatchAll|hasRuleDeadline|isOverdue) || !slices.Contains(d.superseded, c.spec.Version) {
		return false
	}
	place := bucketKey{spec: c.spec, state: c.state}
	rests, isKnown := d.rests[place]
	if !isKnown {
		rests = d.restsIn(d.shard.judge.spec(c.spec), c.state)
		d.rests[place] = rests
	}
	return rests
}

// restsIn reports whether an instance in a state has finished, and both versions do the same with it until its next step.
func (d *lazyMigration) restsIn(from *specVersionState, state string) bool {
	s := d.shard
	to, err := s.specForMigration(d.to)
	if err != nil || s.judge.terminalStatusOf(from, state) != isTerminal || !to.hasState(state) {
		return false
	}
	isTimed := func(version *specVersionState) bool {
		for _, t := range version.definition.GetTimeouts() {
			if t.GetState() == state {
				return t.GetTimeout().AsDuration() > 0
			}
		}
		return s.judge.transitionTimeout(version, state) > 0
	}
	if isTimed(from) || isTimed(to) {
		return false
	}
	samePruning := from.ageLimits.prunesLike(to.ageLimits) && (from.ageLimits.pruneIn(state) == 0 || s.judge.deadlineCounts(to, pruneDeadline, state))
	return samePruning && rules.Compare(from.ruleSet, to.ruleSet).CanWait(to.table().Moves)
}

// count returns how many instances are deferred that may take another step.
func (d *lazyMigration) count(to *specVersionState) (sum int) {
	s := d.shard
	s.records.eachBucket(d.to.Namespace, d.to.Name, func(c *bucketKey, n int) {
		isDeferred := n > 0 && c.spec != d.to && d.defers(c)
		if isDeferred && (to.mayStay(c.state) || s.judge.terminalStatusOf(to, c.state) != isTerminal) {
			sum += n
		}
	})
	return sum
}

// showsAction reports whether the history of an instance would show a new action of an heir, although nobody has reported that action:
// the source tells each change of the state, and the action only leads from one known state to another.
func showsAction(in *instance, from, to *specVersionState, action string) bool {
	isHidden := func(t *typesv1.Transition) bool {
		isKnownChange := t.From != t.To && from.hasState(t.From) && from.hasState(t.To)
		return t.Action == action && !isKnownChange
	}
	if !to.table().Moves(action) || slices.ContainsFunc(to.definition.GetTransitions(), isHidden) {
		return false
	}
	for seq := in.history.first; in.history.has(seq); seq++ {
		if in.history.at(seq).kind == stepInferred {
			return true
		}
	}
	return false
}

const (
	// maxEntryWork is the work after which an entry begins to migrate no further instance, and maxInstanceWork the work
	// after which the rules of one instance stay unchecked. The unit is that of rules.MigrationResult.Work.
	maxEntryWork    = 10_000
	maxInstanceWork = 250_000
	// moveWork is the work for an instance besides its steps.
	moveWork = 20
	// maxMoves bounds the instances of a command, so that their identifiers fit in a log entry.
	maxMoves = 200
	// maxPlanned bounds the instances that a read returns, so that it delays Apply only briefly.
	maxPlanned = 1000
)

// Why an instance stays; see spexv1.StayedInstances.
const (
	staysFinished = "finished"
	staysNoState  = "no_state"
	staysBusy     = "busy"
	staysDeleted  = "deleted"
	staysLevel    = "feature_level"
	staysRuledOut = "not_selected"
)

// Move is what a migration does with an instance.
type Move struct {
	ID string
	// From is the version that the instance had.
	From uint64
	// Stays is empty, or why the instance keeps another version than the wanted one. State is set if it is the reason.
	Stays, State string
	// Unchecked is set if a rule could not be rebuilt, Overdue if a new deadline has passed.
	Unchecked, Overdue bool
	// Expired is set if the instance is past its new prune timeout, PruneBlocked if its state is prunable and it has no such deadline.
	Expired, PruneBlocked bool
}

// PlanMigration lists instances of a specification after an identifier, with why they cannot move to the version to. The command
// moves the others; it is nil if there are none. first is that of Catalog.FirstVersion. next is the parameter after for the next
// call, empty at the end.
func (s *Shard) PlanMigration(to SpecKey, first uint64, after string) (plan []Move, cmd *statev1.Command, next string, err error) {
	return s.PlanSiftedMigration(to, first, after, nil)
}

// PlanSiftedMigration is like PlanMigration, for Spex's own use. An instance that fails a test stays, and is not unpacked.
func (s *Shard) PlanSiftedMigration(to SpecKey, first uint64, after string, tests []sieve.Test) (plan []Move, cmd *statev1.Command, next string, err error) {
	return s.PlanSelectedMigration(to, first, after, &sieve.Migration{Tests: tests})
}

// PlanSelectedMigration is like PlanMigration, for Spex's own use. Its command may name no instance, and only change heirs.
func (s *Shard) PlanSelectedMigration(to SpecKey, first uint64, after string, only *sieve.Migration) (plan []Move, cmd *statev1.Command, next string, err error) {
	c := &statev1.MigrateInstances{Spec: to.Proto()}
	migrator := s.lazyMigrator()
	superseded := migrator.withPredecessors(to, only.Superseded)
	c.SupersededVersions = slices.DeleteFunc(slices.Clone(superseded), func(version uint64) bool { return version < first })
	q := instanceSearch{namespace: to.Namespace, spec: to.Name, after: listCursor{id: after}, limit: maxPlanned}
	supersedes := len(superseded) > 0
	deferred := lazyMigration{shard: s, to: to, superseded: c.SupersededVersions, rests: map[bucketKey]bool{}}
	if supersedes {
		q.skips = deferred.skips
	}
	only.Heirs = map[string]uint64{}
	var stopped bool
	last, more := s.find(q, func(hits []searchHit) {
		sv, refused := s.specForMigration(to)
		if refused != nil {
			err = refused
			return
		}
		only.ChangesHeirs = supersedes || sv.successor.record != nil
		if supersedes && after == "" {
			only.Deferred = deferred.count(sv)
		}
		for _, h := range hits {
			if stopped = len(c.Instances) == maxMoves; stopped {
				return
			}
			m := Move{ID: h.id, From: h.summary.spec.Version}
			ruledOut, _ := h.testMeta(only.Tests)
			ruledOut = ruledOut || supersedes && !slices.Contains(superseded, m.From)
			if m.From != to.Version && ruledOut {
				m.Stays = staysRuledOut
			} else if m.From < first {
				m.Stays = staysDeleted
			} else if m.From != to.Version {
				rec := s.records.recordOf(h.cacheEntry)
				if rec == nil {
					return
				}
				m.Stays, m.State = s.whyStays(rec, sv)
				if due := migrator.dueTo(rec); due != nil && due != sv { // the entry decides after that move
					only.Heirs[m.ID] = due.key.Version
					m.Stays, m.State = "", ""
				}
				if m.Stays == "" {
					c.Instances = append(c.Instances, &statev1.MigratedInstance{Id: m.ID, Version: m.From})
				}
			}
			plan = append(plan, m)
		}
	})
	if err = cmp.Or(s.Err(), err); err != nil {
		return nil, nil, "", err
	}
	if len(c.Instances) > 0 || only.ChangesHeirs {
		cmd = &statev1.Command{Kind: &statev1.Command_MigrateInstances{MigrateInstances: c}}
	}
	if stopped {
		next = plan[len(plan)-1].ID
	} else if more {
		next = last.id
	}
	return plan, cmd, next, nil
}

func (s *Shard) specForMigration(to SpecKey) (*specVersionState, *Error) {
	version, err := s.specForNew(to, "")
	if err == nil && version.mode == typesv1.ModelMode_MODEL_MODE_ABSENT {
		err = Errorf(typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND, "version %d of %q has no implementation model: import one before the migration", to.Version, to.Name)
	}
	return version, err
}

// whyStays returns the fields Stays and State of a Move. Held steps and those without a verdict were acknowledged under the old
// version, and the new one might refuse them. It disregards the feature level: that of an idle shard is behind that of its next entry.
func (s *Shard) whyStays(rec *instanceRecord, to *specVersionState) (why, state string) {
	in := rec.live
	from := s.judge.spec(in.spec).ageLimits
	switch {
	case in.awaiting > 0 || s.heldBy(rec.key) != nil:
		return staysBusy, ""
	case s.expectsNoMoreSteps(in, to) && (from.prunesLike(to.ageLimits) || !to.hasState(in.state) && from.pruneIn(in.state) == to.ageLimits.pruneIn(in.state)):
		return staysFinished, ""
	case !to.hasState(in.state):
		return staysNoState, in.state
	}
	return "", ""
}

// expectsNoMoreSteps reports whether neither its own version nor another one expects a further step of an instance.
func (s *Shard) expectsNoMoreSteps(in *instance, to *specVersionState) bool {
	_, expects := rules.Next(in.rules)
	expects = expects || s.judge.spec(in.spec).mayStay(in.state) || to.hasState(in.state) && to.mayStay(in.state)
	return !expects && s.judge.terminalStatusOf(s.judge.spec(in.spec), in.state) == isTerminal && (!to.hasState(in.state) || s.judge.terminalStatusOf(to, in.state) == isTerminal)
}

// applyMigrate returns a Move for each of the first instances of the command. The others need another entry.
func (s *Shard) applyMigrate(c *statev1.MigrateInstances) Result {
	key := SpecKeyOf(c.GetSpec())
	for _, in := range c.GetInstances() {
		s.extendErasureIfGone(Key{key.Namespace, in.GetId()}.Proto())
	}
	if s.machine.level < LevelRules {
		return refuse(typesv1.Reason_REASON_FEATURE_LEVEL, "a migration needs feature level %d: upgrade all nodes first", LevelRules)
	}
	to, err := s.specForMigration(key)
	if err != nil {
		return Result{Err: err}
	}
	until := min(cmp.Or(c.GetUntil(), s.machine.now), s.machine.now)
	migrator := s.lazyMigrator()
	migrator.appoint(to, c.GetSupersededVersions(), until)
	var moves []Move
	changes := ruleChanges{}
	for _, in := range c.GetInstances() {
		if s.migrationWork >= maxEntryWork {
			break
		}
		s.migrationWork += moveWork
		m := Move{ID: in.GetId(), From: in.GetVersion()}
		switch rec := s.loadRecord(Key{key.Namespace, m.ID}); {
		case rec != nil && rec.spec == key:
			m.From = key.Version
		case rec == nil || rec.live == nil || rec.spec != SpecKey{key.Namespace, key.Name, m.From}:
			m.Stays = staysBusy
		default:
			if migrator.successorOf(s.judge.spec(rec.spec)) != to { // an earlier migration has deferred its move
				rec = migrator.migrateIfDue(rec)
			}
			if m.Stays, m.State = s.whyStays(rec, to); m.Stays == "" && s.machine.level < feature.MigrateFinished && s.expectsNoMoreSteps(rec.live, to) {
				m.Stays = staysLevel
			}
			if m.Stays == "" {
				m.Unchecked, m.Overdue = s.migrate(rec, to, changes.of(s.judge.spec(rec.spec), to), until)
				m.Expired, m.PruneBlocked = s.pruning(s.loadRecord(rec.key).live)
			}
		}
		moves = append(moves, m)
	}
	return Result{Value: moves}
}

// ruleChanges keeps the changes to one version, by the version that they begin with.
type ruleChanges map[uint64]*rules.Change

func (c ruleChanges) of(from, to *specVersionState) *rules.Change {
	if c[from.key.Version] == nil {
		c[from.key.Version] = rules.Compare(from.ruleSet, to.ruleSet)
	}
	return c[from.key.Version]
}

// migrate moves an instance to another version. Deadlines before now have passed.
func (s *Shard) migrate(rec *instanceRecord, to *specVersionState, change *rules.Change, now int64) (unchecked, overdue bool) {
	// What is due by the old version is reported, even if the leader's timer has not come to it yet.
	s.fire(rec, now)
	from, old := s.judge.spec(rec.spec), rec.live
	next := rec.copy()
	in := next.live
	if worst := from.conformanceOf(old); worst != conformance.OK {
		in.worst = worst
	}
	next.setEarlier(from.endVersionSpan(rec))
	next.spec, in.spec, in.run = to.key, to.key, nil
	in.saved = savedAcross(from, to, in.saved)
	if to.definition.GetExactTimes() && !from.definition.GetExactTimes() {
		in.exactSince = s.machine.now
	}
	if old.run != nil && to.frontiers != nil && !s.judge.looksUp(to) {
		in.run = s.judge.followHistory(to, in, false)
		s.migrationWork += in.history.len()
	}
	var unrecorded func(action string) bool
	if s.machine.level >= feature.Past {
		unrecorded = to.unrecorded(in)
	}
	// The rules see the steps in the order in which they happened, numbered from 1 only if none is missing.
	steps, first := in.history.upTo(in.latest(), in.history.len()), uint64(2)
	if len(steps) > 0 && steps[0] == 1 {
		first = 1
	}
	reports, x := s.machine.level >= feature.Proof, faultExcuser{&s.judge, to, rec.key, in}
	inherits := from.hasSuccessor(to)
	m := change.Migrate(rules.MigrationInput{
		Inherits: inherits, Moves: to.table().Moves,
		Reports: reports, Latest: in.latest(), At: in.state, TimedOut: old.timedOutSince, Bounds: s.machine.level >= feature.Bounds,
		State: old.rules, Version: from.key.Version, First: first, Last: first + uint64(len(steps)) - 1, Now: old.clock(now),
		Unseen: s.unseenBy(rec, to), Unrecorded: unrecorded, KeepsFindings: s.machine.level >= feature.EventTime,
		LeavesRollout: s.machine.level >= feature.RolloutEnd && from.definition.GetRollout() != nil,
		SameTimeout:   change.SameTimeout(in.state, s.judge.transitionTimeout(from, in.state) == s.judge.transitionTimeout(to, in.state)),
		Step: func(n uint64) *rules.Step {
			seq := steps[n-first]
			st := in.history.at(seq)
			seen := s.judge.ruleStep(to, in, seq, &stepRequest{stepInput: st.stepInput, arrived: st.time, sourced: reports && st.hasFlag(ofSource)})
			if seen.Bounds && seen.MissingBefore == nil { // the new rules may lack what the old ones did not
				seen.MissingBefore = x.missingBefore(seq)
			}
			if inherits && seen.Action == spec.Unknown && len(seen.Maybe) == 0 {
				seen.Action = to.actionBetween(seen.From, seen.To)
			}
			return &seen
		},
	}, maxInstanceWork)
	in.rules = m.State
	s.migrationWork += m.Work + in.history.len()/8
	if in.timedOut = 0; s.machine.level >= feature.EventTime {
		s.judge.beginTimeout(to, in)
	}
	for _, f := range m.Findings {
		if x.excusesDeadline(f) {
			continue
		}
		f.SpecVersion = to.key.Version
		if f.Kind != rules.Unchecked { // that is about the instance, and what was said about its last step stays
			in.keepFinding(f)
		}
		s.judge.countAndReportFinding(to, rec.key, in, f, false)
	}
	due, over := s.judge.pastDeadline(timeoutDeadline, in, now)
	if over && reports && !old.timedOutSince(in.latest()) {
		s.judge.reportTimeout(rec.key, in, due)
	} else if over || old.timedOut == in.latest() && s.sameTimeout(from, to, in) {
		in.timedOut = in.latest()
	}
	s.storeRecord(next)
	return m.Unchecked, m.Overdue || in.timedOut != 0 && in.timedOut != old.timedOut
}

// unseenBy returns rules.MigrationInput.Unseen for an instance that moves to a version. Nobody reports an action that the specification lacks.
func (s *Shard) unseenBy(rec *instanceRecord, to *specVersionState) func(action string) bool {
	if s.machine.level < feature.Adoption {
		return nil
	}
	if s.hasForeignPath(rec, to) {
		return func(string) bool { return true }
	}
	from := s.judge.spec(rec.spec)
	return func(action string) bool {
		if from.hasSuccessor(to) && showsAction(rec.live, from, to, action) {
			return false
		}
		lacks := func(e versionSpan) bool { return !e.spec.table().HasAction(action) }
		return (lacks(versionSpan{spec: from}) || slices.ContainsFunc(s.judge.versionSpansOf(rec), lacks)) &&
			to.actionsInGap(to.definition.GetInitialState(), rec.live.state).mayHave(action)
	}
}

// hasForeignPath reports whether an instance enters or leaves a rollout with a past that the rules of its next version cannot judge:
// it comes from a third version, or has taken a transition that the rollout allowed and the next version lacks.
func (s *Shard) hasForeignPath(rec *instanceRecord, to *specVersionState) bool {
	if r := to.definition.GetRollout(); r != nil {
		return r.GetFromVersion() != rec.spec.Version
	}
	from, h := s.judge.spec(rec.spec), &rec.live.history
	if from.definition.GetRollout() == nil {
		return false
	}
	for seq := h.first; h.has(seq); seq++ {
		if t := *h.at(seq).t; from.specifies(t) && !to.specifies(t) {
			return true
		}
	}
	return false
}

// pruning returns the fields Expired and PruneBlocked of a Move.
func (s *Shard) pruning(in *instance) (expired, blocked bool) {
	version := s.judge.spec(in.spec)
	if version.ageLimits.pruneIn(in.state) == 0 || version.ageLimits.prunable == typesv1.PrunableStates_KIND_TERMINAL && s.judge.terminalStatusOf(version, in.state) < unconfirmedEnd {
		return false, false
	}
	at, ok := s.judge.deadlineOf(pruneDeadline, in)
	ok = ok && s.judge.deadlineCounts(version, pruneDeadline, in.state)
	return ok && s.machine.now > at, !ok
}

// sameTimeout reports whether the transition timeout holds for an instance as it did. After a restore it counts anew, and so may
// have been reported although it has not passed.
func (s *Shard) sameTimeout(from, to *specVersionState, in *instance) bool {
	return s.judge.transitionTimeout(from, in.state) == s.judge.transitionTimeout(to, in.state) && !to.ruleSet.OwnsTimeout(in.rules, in.state)
}

// savedAcross returns the saved states that still hold after a migration. Those are the ones in a state of the new version, if the
// rules are the same. They lose their run, as the instance does.
func savedAcross(from, to *specVersionState, saved []*statev1.SavedState) (kept []*statev1.SavedState) {
	if len(saved) == 0 || !proto.Equal(ruleParts(from.definition), ruleParts(to.definition)) {
		return nil
	}
	for _, old := range saved {
		if !to.table().HasState(old.State) {
			continue
		}
		state := proto.CloneOf(old)
		state.Frontier, state.FrontierAnywhere, state.FrontierFrom, state.RunViolations = nil, false, 0, nil
		kept = append(kept, state)
	}
	return kept
}

// ruleParts returns the parts of a specification on which the state of its rules depends.
func ruleParts(s *typesv1.Specification) *typesv1.Specification {
	return &typesv1.Specification{
		Data: s.GetData(), Rules: s.GetRules(), Timeouts: s.GetTimeouts(), TransitionTimeout: s.GetTransitionTimeout(),
	}
}
