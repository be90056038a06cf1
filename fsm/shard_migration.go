package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/sieve"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Move is the planned or actual result of a migration for one instance: it moves to the target version, or stays for a reason.
type Move struct {
	ID string
	// From is the version of its specification that the instance had before the migration.
	From uint64
	// Stays is why the instance keeps its old version, such as "busy". It is empty if the instance moves, or has the target version
	// already. State is the instance's state if the reason is that the target version lacks it.
	Stays, State string
	// Unchecked is set if a rule of the new version lacks earlier steps that it needs. Overdue is set if a new deadline or timeout has
	// passed already.
	Unchecked, Overdue bool
	// Expired is set if the instance is past the retention time of its new version. PruneBlocked is set if that version prunes instances in
	// its state, but cannot prune this one for now, as while a rule still expects a step.
	Expired, PruneBlocked bool
}

// The values of Move.Stays: why a migration leaves an instance with its old version. Users see them in spexv1.StayedInstances.
const (
	staysFinished = "finished"      // the instance expects no more steps, and both versions prune it alike
	staysNoState  = "no_state"      // the target version lacks the instance's state
	staysBusy     = "busy"          // a step is held or awaits its verdict, or the instance has changed since the move was planned
	staysDeleted  = "deleted"       // the instance belongs to a deleted specification of the same name
	staysLevel    = "feature_level" // the instance has finished, and such instances move only from feature.MigrateFinished on
	staysRuledOut = "not_selected"  // the migration is only for instances with other metadata, or of other versions
)

const (
	// maxEntryWork is the work after which a log entry begins to migrate no further instance, and maxInstanceWork the work after which the
	// rules of one migrated instance stay unchecked. Both keep a migration from delaying steps for long. One unit is about one application
	// of a rule (rules.MigrationResult.Work).
	maxEntryWork    = 10_000
	maxInstanceWork = 250_000
	// moveWork is the fixed work of migrating one instance, besides the work for its steps. One unit is about one application of a rule.
	moveWork = 20
	// maxMoves bounds the instances that one command migrates, so that their identifiers fit in a log entry.
	maxMoves = 200
	// maxPlanned bounds the instances that one call reads to plan a migration, so that the read delays Apply only briefly.
	maxPlanned = 1000
)

// PlanMigration plans one page of a migration to the version in the parameter to, and changes nothing. plan lists the instances of the
// specification whose ids sort behind the parameter after, and says why those that cannot move keep their version. cmd is the command that
// moves the others, and is nil if there are none. next is the value of after for the next page, and is empty at the end.
//
// first is the first version since the specification was last deleted (Catalog.FirstVersion). Instances of earlier versions stay.
//
// The parameter only selects the instances, and receives further results. If it names superseded versions, the migration is lazy: the plan
// leaves out the finished instances that can move with their next step. The command may then name no instance, and only change which
// version succeeds which.
func (s *Shard) PlanMigration(
	to machine.SpecKey, first uint64, after string, only *sieve.Migration,
) (plan []Move, cmd *statev1.Command, next string, err error) {
	c := &statev1.MigrateInstances{Spec: to.Proto()}
	migrator := s.lazyMigrator()
	superseded := migrator.withPredecessors(to, only.Superseded)
	c.SupersededVersions = slices.DeleteFunc(slices.Clone(superseded), func(version uint64) bool { return version < first })
	q := instanceSearch{namespace: to.Namespace, spec: to.Name, after: recordstore.ListCursor{ID: after}, limit: maxPlanned}
	supersedes := len(superseded) > 0
	deferred := lazyMigrationFilter{shard: s, to: to, superseded: c.SupersededVersions, deferrable: map[recordstore.BucketKey]bool{}}
	if supersedes {
		q.skipsBucket = deferred.skips
	}
	only.Heirs = map[string]uint64{}
	var stopped bool
	last, more := s.findInstances(q, func(hits []listedInstanceRecord) {
		target, refused := s.migrationTarget(to)
		if refused != nil {
			err = refused
			return
		}
		only.ChangesHeirs = supersedes || target.Successor.Record != nil || len(migrator.endedRollouts(target)) > 0
		if supersedes && after == "" {
			only.Deferred = deferred.countDeferred(target)
		}
		for _, h := range hits {
			if stopped = len(c.Instances) == maxMoves; stopped {
				return
			}
			m := Move{ID: h.ID, From: h.Summary.Spec.Version}
			ruledOut, _ := h.TestMeta(only.Tests)
			ruledOut = ruledOut || supersedes && !slices.Contains(superseded, m.From)
			if m.From != to.Version && ruledOut {
				m.Stays = staysRuledOut
			} else if m.From < first {
				m.Stays = staysDeleted
			} else if m.From != to.Version {
				rec := s.records.RecordOf(h.CacheEntry)
				if rec == nil {
					return
				}
				m.Stays, m.State = s.whyStays(rec, target)
				if due := migrator.dueSuccessor(rec); due != nil && due != target { // an earlier lazy migration moves it first
					only.Heirs[m.ID] = due.Key.Version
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
		next = last.ID
	}
	return plan, cmd, next, nil
}

// migrationTarget returns the version to which a migration moves instances, or an error if the shard has not installed it or has dropped
// it, or if it has no model.
func (s *Shard) migrationTarget(to machine.SpecKey) (*judge.SpecVersionState, *refusal.Error) {
	version, err := s.versionForNewInstance(to, "")
	if err == nil && version.Mode == typesv1.ModelMode_MODEL_MODE_ABSENT {
		err = refusal.Errorf(typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND,
			"version %d of %q has no implementation model: import one before the migration", to.Version, to.Name)
	}
	return version, err
}

// whyStays returns why a migration cannot or need not move the live instance of rec to the target version, or "" if it can move. state is
// set if the reason is that the target lacks the instance's state. An instance with held steps, or with steps that await a verdict, is
// busy: these were acknowledged under the old version, and the new one might refuse them.
//
// whyStays disregards the feature level: plans call it too, and an idle shard may still have a lower level than its next log entry.
func (s *Shard) whyStays(rec *judge.InstanceRecord, to *judge.SpecVersionState) (why, state string) {
	in := rec.Live
	from := s.judge.Spec(in.Spec).TimeSettings
	switch {
	case in.Awaiting > 0 || s.heldStepsOf(rec.Key) != nil:
		return staysBusy, ""
	case s.expectsNoMoreSteps(in, to) &&
		(from.PrunesLike(to.TimeSettings) ||
			!to.HasState(in.State) && from.PruneTimeoutIn(in.State) == to.TimeSettings.PruneTimeoutIn(in.State)):
		return staysFinished, ""
	case !to.HasState(in.State):
		return staysNoState, in.State
	}
	return "", ""
}

// expectsNoMoreSteps reports whether an instance has finished under both its own version and the target version of a migration: no rule has
// an open deadline, and the state is terminal and allows no action that keeps it. A target that lacks the state expects no step.
func (s *Shard) expectsNoMoreSteps(in *judge.Instance, to *judge.SpecVersionState) bool {
	_, expects := rules.Next(in.Rules)
	expects = expects || s.judge.Spec(in.Spec).MayStay(in.State) || to.HasState(in.State) && to.MayStay(in.State)
	return !expects && s.judge.TerminalStatusOf(s.judge.Spec(in.Spec), in.State) == judge.IsTerminal &&
		(!to.HasState(in.State) || s.judge.TerminalStatusOf(to, in.State) == judge.IsTerminal)
}

// applyMigrate moves the instances that the command names to another version. For a lazy migration, it also makes that version the
// successor of the superseded ones. It checks each instance again, since it may have changed after the command was planned. It stops when
// the log entry has used up its budget (maxEntryWork), and returns a Move for each instance that it has reached. The others need another
// entry.
func (s *Shard) applyMigrate(c *statev1.MigrateInstances) machine.Result {
	key := machine.SpecKeyOf(c.GetSpec())
	for _, in := range c.GetInstances() {
		s.extendErasureIfGone(machine.Key{Namespace: key.Namespace, ID: in.GetId()}.Proto())
	}
	if s.machine.Level < feature.Rules {
		return machine.Refuse(typesv1.Reason_REASON_FEATURE_LEVEL, "a migration needs feature level %d: upgrade all nodes first", feature.Rules)
	}
	to, err := s.migrationTarget(key)
	if err != nil {
		return machine.Result{Err: err}
	}
	until := min(cmp.Or(c.GetUntil(), s.machine.Now), s.machine.Now)
	migrator := s.lazyMigrator()
	migrator.setSuccessor(to, c.GetSupersededVersions(), until)
	migrator.endRollouts(to)
	var moves []Move
	changes := ruleDiffsByVersion{}
	for _, in := range c.GetInstances() {
		if s.migrationWork >= maxEntryWork {
			break
		}
		s.migrationWork += moveWork
		m := Move{ID: in.GetId(), From: in.GetVersion()}
		switch rec := s.loadRecord(machine.Key{Namespace: key.Namespace, ID: m.ID}); {
		case rec != nil && rec.Spec == key:
			m.From = key.Version
		case rec == nil || rec.Live == nil || rec.Spec != machine.SpecKey{Namespace: key.Namespace, Name: key.Name, Version: m.From}:
			m.Stays = staysBusy
		default:
			if migrator.successorOf(s.judge.Spec(rec.Spec)) != to { // an earlier lazy migration may have to move the instance first
				rec = migrator.migrateIfDue(rec)
			}
			if m.Stays, m.State = s.whyStays(rec, to); m.Stays == "" && s.machine.Level < feature.MigrateFinished && s.expectsNoMoreSteps(rec.Live, to) {
				m.Stays = staysLevel
			}
			if m.Stays == "" {
				m.Unchecked, m.Overdue = s.migrate(rec, to, changes.between(s.judge.Spec(rec.Spec), to), until)
				m.Expired, m.PruneBlocked = s.pruneStatus(s.loadRecord(rec.Key).Live)
			}
		}
		moves = append(moves, m)
	}
	return machine.Result{Value: moves}
}

// ruleDiffsByVersion caches how the rules of old versions differ from those of one target version. The key is the number of the old version.
type ruleDiffsByVersion map[uint64]*rules.Change

// between returns how the rules differ between two versions, and computes that on the first call for each old version. The parameter to
// must always be the same version.
func (c ruleDiffsByVersion) between(from, to *judge.SpecVersionState) *rules.Change {
	if c[from.Key.Version] == nil {
		c[from.Key.Version] = rules.Compare(from.RuleSet, to.RuleSet)
	}
	return c[from.Key.Version]
}

// migrate moves the live instance of rec to the version in the parameter to, rebuilds its rule state from its history, and stores a new
// record in place of rec. change is how the rules of the two versions differ. Deadlines before the parameter now are reported as passed.
//
// unchecked is set if a new rule lacks earlier steps that it needs, and overdue if a new deadline or timeout has passed already.
func (s *Shard) migrate(rec *judge.InstanceRecord, to *judge.SpecVersionState, change *rules.Change, now int64) (unchecked, overdue bool) {
	// What is due by the old version is reported, even if the leader's timer has not come to it yet.
	s.fireDeadlines(rec, now)
	from, old := s.judge.Spec(rec.Spec), rec.Live
	next := rec.Copy()
	in := next.Live
	if worst := from.ConformanceOf(old); worst != conformance.OK {
		in.Worst = worst
	}
	next.SetEarlierVersions(from.EndVersionSpan(rec))
	next.Spec, in.Spec, in.Run = to.Key, to.Key, nil
	in.Saved = savedStatesAfterMigration(from, to, in.Saved)
	if to.Definition.GetExactTimes() && !from.Definition.GetExactTimes() {
		in.ExactSince = s.machine.Now
	}
	if old.Run != nil && to.Frontiers != nil && !s.judge.LooksUp(to) {
		in.Run = s.judge.FollowHistory(to, in, false)
		s.migrationWork += in.History.Len()
	}
	var unrecorded func(action string) bool
	if s.machine.Level >= feature.Past {
		unrecorded = to.UnrecordedActions(in)
	}
	// The rules see the steps in the order in which they happened. Their numbers begin at 1 only if the history still begins with the
	// instance's first step; 2 tells the rules that there were earlier ones.
	steps, first := in.History.UpTo(in.Latest(), in.History.Len()), uint64(2)
	if len(steps) > 0 && steps[0] == 1 {
		first = 1
	}
	reports, excuser := s.machine.Level >= feature.Proof, judge.FaultExcuser{Judge: &s.judge, Version: to, Key: rec.Key, In: in}
	inherits := from.HasSuccessor(to)
	m := change.Migrate(rules.MigrationInput{
		Inherits: inherits, Moves: to.Table().Moves,
		Reports: reports, Latest: in.Latest(), At: in.State, TimedOut: old.TimedOutSince, Bounds: s.machine.Level >= feature.Bounds,
		State: old.Rules, Version: from.Key.Version, First: first, Last: first + uint64(len(steps)) - 1, Now: old.ClockTime(now),
		Unseen: s.unseenActions(rec, to), Unrecorded: unrecorded, KeepsFindings: s.machine.Level >= feature.EventTime,
		LeavesRollout: s.machine.Level >= feature.RolloutEnd && from.Definition.GetRollout() != nil,
		SameTimeout:   change.SameTimeout(in.State, s.judge.TransitionTimeout(from, in.State) == s.judge.TransitionTimeout(to, in.State)),
		Step: func(n uint64) *rules.Step {
			seq := steps[n-first]
			st := in.History.At(seq)
			seen := s.judge.RuleStep(to, in, seq, &judge.StepRequest{
				StepPayload: st.StepPayload,
				Arrived:     st.Time,
				Sourced:     reports && st.HasFlag(judge.FromSource),
			})
			if seen.Bounds && seen.MissingBefore == nil { // a missing step may matter to the new rules, if not to the old ones
				seen.MissingBefore = excuser.MissingBefore(seq)
			}
			if inherits && seen.Action == spec.Unknown && len(seen.Maybe) == 0 {
				seen.Action = to.ActionBetween(seen.From, seen.To)
			}
			return &seen
		},
	}, maxInstanceWork)
	in.Rules = m.State
	s.migrationWork += m.Work + in.History.Len()/8
	if in.TimedOut = 0; s.machine.Level >= feature.EventTime {
		s.judge.BeginTimeout(to, in)
	}
	s.judge.ListOnce(to, in, &rules.Result{State: m.State, Findings: m.Findings})
	for _, f := range m.Findings {
		if excuser.ExcusesDeadline(f) {
			continue
		}
		f.SpecVersion = to.Key.Version
		if f.Kind != rules.Unchecked { // an unchecked rule concerns the whole instance, so the findings of its last step stay
			in.KeepFinding(f)
		}
		s.judge.CountAndReportFinding(to, rec.Key, in, f, false)
	}
	due, over := s.judge.PastDeadline(judge.TimeoutDeadline, in, now)
	if over && reports && !old.TimedOutSince(in.Latest()) {
		s.judge.ReportTimeout(rec.Key, in, due)
	} else if over || old.TimedOut == in.Latest() && s.sameTimeout(from, to, in) {
		in.TimedOut = in.Latest()
	}
	s.storeRecord(next)
	return m.Unchecked, m.Overdue || in.TimedOut != 0 && in.TimedOut != old.TimedOut
}

// unseenActions returns a function that reports whether a migrating instance may have taken an action that its history does not show.
// Nobody reports an action that the specification lacks, so that is possible if an earlier version of the instance lacked the action. The
// rules of the target version need to know this (rules.MigrationInput.Unseen). The result is nil below feature.Adoption.
func (s *Shard) unseenActions(rec *judge.InstanceRecord, to *judge.SpecVersionState) func(action string) bool {
	if s.machine.Level < feature.Adoption {
		return nil
	}
	if s.hasForeignPath(rec, to) {
		return func(string) bool { return true }
	}
	from := s.judge.Spec(rec.Spec)
	return func(action string) bool {
		if from.HasSuccessor(to) && historyShowsAction(rec.Live, from, to, action) {
			return false
		}
		lacks := func(e judge.VersionSpan) bool { return !e.Spec.Table().HasAction(action) }
		return (lacks(judge.VersionSpan{Spec: from}) || slices.ContainsFunc(s.judge.VersionSpansOf(rec), lacks)) &&
			to.ActionsInGap(to.Definition.GetInitialState(), rec.Live.State).MayHave(action)
	}
}

// hasForeignPath reports whether a migration takes an instance into or out of a rollout version with a history that the rules of the target
// version cannot judge. On entering, that is so if it comes from another version than the rollout's old one. On leaving, it is so if it has
// taken a transition that the rollout allowed and the target lacks.
func (s *Shard) hasForeignPath(rec *judge.InstanceRecord, to *judge.SpecVersionState) bool {
	if r := to.Definition.GetRollout(); r != nil {
		return r.GetFromVersion() != rec.Spec.Version
	}
	from, h := s.judge.Spec(rec.Spec), &rec.Live.History
	if from.Definition.GetRollout() == nil {
		return false
	}
	for seq := h.First; h.Has(seq); seq++ {
		if t := *h.At(seq).T; from.Specifies(t) && !to.Specifies(t) {
			return true
		}
	}
	return false
}

// historyShowsAction reports whether, in a lazy migration, an instance's history shows each time that it took an action which only the new
// version has, although nobody has reported that action. It does if the action always leads from one state of the old version to another,
// and the instance's source tells each change of state. A step whose action was inferred from its states is the sign of such a source.
func historyShowsAction(in *judge.Instance, from, to *judge.SpecVersionState, action string) bool {
	isHidden := func(t *typesv1.Transition) bool {
		isKnownChange := t.From != t.To && from.HasState(t.From) && from.HasState(t.To)
		return t.Action == action && !isKnownChange
	}
	if !to.Table().Moves(action) || slices.ContainsFunc(to.Definition.GetTransitions(), isHidden) {
		return false
	}
	for seq := in.History.First; in.History.Has(seq); seq++ {
		if in.History.At(seq).Kind == judge.StepInferred {
			return true
		}
	}
	return false
}

// sameTimeout reports whether an instance has the same transition timeout after a migration as before. If so, a timeout that was reported
// before the migration is not reported again. Whether it is due cannot tell that: after a restore its time counts anew, so it may have been
// reported although it has not passed.
func (s *Shard) sameTimeout(from, to *judge.SpecVersionState, in *judge.Instance) bool {
	return s.judge.TransitionTimeout(from, in.State) == s.judge.TransitionTimeout(to, in.State) && !to.RuleSet.OwnsTimeout(in.Rules, in.State)
}

// savedStatesAfterMigration returns copies of the saved states of an instance from which a replay may still begin after a migration. Those
// are the ones in a state that the new version has, and none if the rules differ. The copies forget the frontier and the violations of the
// instance's run, as the instance itself does.
func savedStatesAfterMigration(from, to *judge.SpecVersionState, saved []*statev1.SavedState) (kept []*statev1.SavedState) {
	if len(saved) == 0 || !proto.Equal(ruleParts(from.Definition), ruleParts(to.Definition)) {
		return nil
	}
	for _, old := range saved {
		if !to.Table().HasState(old.State) {
			continue
		}
		state := proto.CloneOf(old)
		state.Frontier, state.FrontierAnywhere, state.FrontierFrom, state.RunViolations = nil, false, 0, nil
		kept = append(kept, state)
	}
	return kept
}

// ruleParts returns a specification with only the parts on which the rule state of its instances depends: data, rules and timeouts.
func ruleParts(s *typesv1.Specification) *typesv1.Specification {
	return &typesv1.Specification{
		Data: s.GetData(), Rules: s.GetRules(), Timeouts: s.GetTimeouts(), TransitionTimeout: s.GetTransitionTimeout(),
	}
}

// pruneStatus reports whether an instance is past its retention time (expired), or is in a state that its version prunes but cannot be
// pruned for now, as while a rule expects a step (blocked). Both are false if its version never prunes that state.
func (s *Shard) pruneStatus(in *judge.Instance) (expired, blocked bool) {
	version := s.judge.Spec(in.Spec)
	if version.TimeSettings.PruneTimeoutIn(in.State) == 0 ||
		version.TimeSettings.Prunable == typesv1.PrunableStates_KIND_TERMINAL &&
			s.judge.TerminalStatusOf(version, in.State) < judge.UnconfirmedEnd {
		return false, false
	}
	at, ok := s.judge.DeadlineOf(judge.PruneDeadline, in)
	ok = ok && s.judge.DeadlineApplies(version, judge.PruneDeadline, in.State)
	return ok && s.machine.Now > at, !ok
}

// lazyMigrator carries out lazy migrations. Most instances have finished, but any of them may still take a step. To move them all at once
// would be wasted work. So a version can have a successor, to which each of its instances moves just before its next step.
//
// For example, a lazy migration of orders from version 1 to 2 moves the open orders at once, passes over a million delivered ones, and
// makes 2 the successor of 1. If a delivered order later gets a refund, it first moves to version 2, which judges the refund.
//
// A successor has no successor itself, so one move is enough. Only the instances that began before their version got its successor move. A
// lazyMigrator has no state of its own: the successors are part of the versions.
type lazyMigrator struct {
	shard *Shard
	judge *judge.Judge
	entry *machine.EntryInfo
}

func (s *Shard) lazyMigrator() lazyMigrator {
	return lazyMigrator{shard: s, judge: &s.judge, entry: &s.machine.EntryInfo}
}

// setSuccessor begins a lazy migration: it makes the target version, to, the successor of the superseded versions. The target loses its own
// successor, since instances are to stay there. When an instance moves later, only deadlines before the parameter until count as passed.
func (m lazyMigrator) setSuccessor(to *judge.SpecVersionState, superseded []uint64, until int64) {
	if m.entry.Level < feature.Heirs {
		return
	}
	for _, version := range superseded {
		if sv := m.judge.Spec(machine.SpecKey{Namespace: to.Key.Namespace, Name: to.Key.Name, Version: version}); sv != nil && sv.Definition != nil {
			sv.Successor = judge.SuccessorVersion{Record: &statev1.Heir{Version: to.Key.Version, Since: m.entry.Now, Until: until}}
		}
	}
	to.Successor = judge.SuccessorVersion{}
}

// successorOf returns the version to which a lazy migration moves the instances of a version, or nil if there is none that can take them.
// version may be nil.
func (m lazyMigrator) successorOf(version *judge.SpecVersionState) *judge.SpecVersionState {
	if version == nil || version.Successor.Record == nil {
		return nil
	}
	to, err := m.shard.migrationTarget(machine.SpecKey{Namespace: version.Key.Namespace, Name: version.Key.Name, Version: version.Successor.Record.Version})
	if err != nil {
		return nil
	}
	return to
}

// awaitsInstances reports whether a lazy migration may yet move instances to a version: it is the successor of one that records still use.
func (m lazyMigrator) awaitsInstances(version *judge.SpecVersionState) bool {
	for _, other := range m.judge.Specs {
		if other.Uses > 0 && m.successorOf(other) == version {
			return true
		}
	}
	return false
}

// withPredecessors returns all versions whose instances a lazy migration is to move to its target, the parameter to. These are the given
// ones, and those whose successor is one of them, so that no successor gets a successor. It also includes the versions whose successor is
// the target already, as it is once the first page of the migration has been applied. It takes the shard's lock for reading.
func (m lazyMigrator) withPredecessors(to machine.SpecKey, superseded []uint64) []uint64 {
	if len(superseded) == 0 {
		return nil
	}
	m.shard.machine.Mu.RLock()
	defer m.shard.machine.Mu.RUnlock()
	all := slices.Clone(superseded)
	for key, version := range m.judge.Specs {
		next := m.successorOf(version)
		if next == nil || isForOtherStepsOnly(version) || judge.TalliedSpec(key) != judge.TalliedSpec(to) {
			continue
		}
		if next.Key == to || slices.Contains(superseded, next.Key.Version) {
			all = append(all, key.Version)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// dueSuccessor returns the version to which a lazy migration moves the instance of rec if a step comes now, or nil if it keeps its version.
// rec may be nil.
func (m lazyMigrator) dueSuccessor(rec *judge.InstanceRecord) *judge.SpecVersionState {
	if rec.Instance() == nil {
		return nil
	}
	from := m.judge.Spec(rec.Spec)
	to := m.successorOf(from)
	if to == nil || rec.Live.CreatedAt > from.Successor.Record.Since {
		return nil
	}
	if why, _ := m.shard.whyStays(rec, to); why != "" {
		return nil
	}
	return to
}

// migrateIfDue carries out a lazy migration for the instance of rec: it moves it to the successor of its version, if there is one and the
// instance can move. It returns the identifier's record as it is then. rec may be nil.
func (m lazyMigrator) migrateIfDue(rec *judge.InstanceRecord) *judge.InstanceRecord {
	to := m.dueSuccessor(rec)
	if to == nil {
		return rec
	}
	from := m.judge.Spec(rec.Spec)
	if from.Successor.Change == nil {
		from.Successor.Change = rules.Compare(from.RuleSet, to.RuleSet)
	}
	m.shard.migrate(rec, to, from.Successor.Change, min(from.Successor.Record.Until, m.entry.Now))
	return m.shard.loadRecord(rec.Key)
}

// lazyMigrationFilter says which buckets need not be read to plan a lazy migration, because their instances can wait for their next step
// before they move. It serves one call of Shard.PlanMigration, which holds the shard's lock whenever it calls a method.
type lazyMigrationFilter struct {
	shard *Shard
	// to is the target of the migration, which is to become the successor of the superseded versions.
	to         machine.SpecKey
	superseded []uint64
	// deferrable caches, by old version and state, whether the instances there can wait for their next step before they move.
	deferrable map[recordstore.BucketKey]bool
}

// skips reports whether a lazy migration need not read the instances of a bucket: they have the target version already, or can wait for
// their next step before they move.
func (d *lazyMigrationFilter) skips(bucket *recordstore.BucketKey) bool {
	return bucket.Spec == d.to || d.defers(bucket)
}

// defers reports whether, in a lazy migration, the instances of a bucket can wait for their next step before they move. They must have a
// superseded version, no deadline of a rule and nothing overdue, and have finished in a state that both versions treat alike (canDeferIn).
// The instances of a catch-all bucket, whose states differ, cannot wait.
func (d *lazyMigrationFilter) defers(bucket *recordstore.BucketKey) bool {
	if bucket.Flags.Has(recordstore.IsCatchAll|recordstore.HasRuleDeadline|recordstore.IsOverdue) || !slices.Contains(d.superseded, bucket.Spec.Version) {
		return false
	}
	key := recordstore.BucketKey{Spec: bucket.Spec, State: bucket.State}
	canDefer, isKnown := d.deferrable[key]
	if !isKnown {
		canDefer = d.canDeferIn(d.shard.judge.Spec(bucket.Spec), bucket.State)
		d.deferrable[key] = canDefer
	}
	return canDefer
}

// canDeferIn reports whether a lazy migration can leave the instances in a state of an old version, from, until their next step. The state
// must be terminal, and the target version must treat it the same until then: neither version has a timeout there, both prune alike, and
// the new rules lose nothing by the wait.
func (d *lazyMigrationFilter) canDeferIn(from *judge.SpecVersionState, state string) bool {
	s := d.shard
	to, err := s.migrationTarget(d.to)
	if err != nil || s.judge.TerminalStatusOf(from, state) != judge.IsTerminal || !to.HasState(state) {
		return false
	}
	isTimed := func(version *judge.SpecVersionState) bool {
		for _, t := range version.Definition.GetTimeouts() {
			if t.GetState() == state {
				return t.GetTimeout().AsDuration() > 0
			}
		}
		return s.judge.TransitionTimeout(version, state) > 0
	}
	if isTimed(from) || isTimed(to) {
		return false
	}
	samePruning := from.TimeSettings.PrunesLike(to.TimeSettings) &&
		(from.TimeSettings.PruneTimeoutIn(state) == 0 || s.judge.DeadlineApplies(to, judge.PruneDeadline, state))
	return samePruning && rules.Compare(from.RuleSet, to.RuleSet).CanWait(to.Table().Moves)
}

// countDeferred returns how many instances a lazy migration leaves until their next step, of those to which the target version allows a
// further step.
func (d *lazyMigrationFilter) countDeferred(to *judge.SpecVersionState) (sum int) {
	s := d.shard
	s.records.EachBucket(d.to.Namespace, d.to.Name, func(bucket *recordstore.BucketKey, n int) {
		isDeferred := n > 0 && bucket.Spec != d.to && d.defers(bucket)
		if isDeferred && (to.MayStay(bucket.State) || s.judge.TerminalStatusOf(to, bucket.State) != judge.IsTerminal) {
			sum += n
		}
	})
	return sum
}
