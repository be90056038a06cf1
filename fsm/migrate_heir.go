package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Most instances have finished, but any of them may take another step: its row may change. So a version can have an heir, to which each of
// its instances moves just before its next step. A migration to the heir can then pass over the finished instances.

// successorVersion is the part of a specVersionState that names its heir.
type successorVersion struct {
	// record is nil if there is none. It is replaced, never changed.
	record *statev1.Heir
	// change leads to the rules of the heir. Apply computes it when it first needs it.
	change *rules.Change
}

// hasSuccessor reports whether another version is the heir, and can rely on what this one has seen. A bridge has seen other code too.
func (sv *specVersionState) hasSuccessor(other *specVersionState) bool {
	return sv.successor.record.GetVersion() == other.key.Version && sv.definition.GetRollout() == nil
}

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
