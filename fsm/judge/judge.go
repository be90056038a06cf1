package judge

import (
	"math"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/tally"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Judge decides what a step or a deadline means for the one instance that it is given, and counts and reports what it finds. Each shard has
// one Judge, which holds what the shard's instances share: the versions of specifications with their models, the counters, and the reports.
// It has no store, no lock, no request ids and no held steps: its caller finds the record, and stores it afterwards.
//
// Invariant: the same calls with the same log entries give the same results on every replica. A replay changes only its draft of an
// instance, and neither a counter nor the reports.
//
// For example, the shard passes an unpaid order and the transition unpaid --[ship]-> shipped to [Judge.JudgeStep]. The judge adds the step
// to the order's history as forbidden, counts it among the deviations of the order's version in Specs, and adds a report to Reports.
type Judge struct {
	// Entry has the index, the time and the feature level of the log entry that is being applied. While a replay judges a step again,
	// Entry.Now is the time at which that step was stored.
	Entry *machine.EntryInfo
	// LastRestore describes the newest restore or recovery of the shard. It points to the zero value if there was none.
	LastRestore *LastRestore

	// Specs has the versions of specifications that the shard knows. The shard removes a version only when the catalog retires that
	// version, and no instance and nothing else on the shard refers to it (Shard.needsVersion in package fsm).
	Specs map[machine.SpecKey]*SpecVersionState
	// Tallies counts how often each transition was taken, by specification.
	Tallies tally.Counts
	// Awaiting holds the stored steps that a learned model lacks, and whose verdict the shard's leader still has to compute. They are
	// sorted by their machine.StepRef.
	Awaiting sorted.Tree[*AwaitingStep]
	// CatalogQueue has the learned transitions and new deviations that the catalog has not acknowledged yet, sorted by id.
	CatalogQueue sorted.Tree[*statev1.OutboxItem]
	// NextQueueID is the id for the next learned transition or new deviation that the shard queues for the catalog (CatalogQueue).
	NextQueueID uint64
	// Reports is the shard's feed of recent reports. Each tells users of one event, such as a finding or its withdrawal.
	Reports reports.Log
	// Ledger has the shard's counters of findings, unchecked steps and possible deviations, one for each rule, reason and so on. They
	// outlast the reports that they count, which the feed drops after a while. Ledger is empty before feature.Ledger.
	Ledger ledger.Ledger
	// Impact tracks which instances, and which releases of the senders, each deviation concerns. It is empty before feature.Impact.
	Impact AffectedInstanceCounter
	// SoonestDeadline is the earliest deadline that the last log entry may have added, or machine.NoDeadline. It tells the timers of the
	// shard's leader when to look for passed deadlines again. 0 makes them look at once, as after a change that may have brought a timeout
	// into force in further states.
	SoonestDeadline int64
	// Backlogs and ArrivalDelays track the steps that arrive long after they happened, since more such steps are probably on their way.
	// Backlogs lets deadlines wait for those steps, and ArrivalDelays tells which findings they may still withdraw.
	Backlogs      senderBacklogTracker
	ArrivalDelays arrivalDelayTracker
	// ResultsUnread is set while no caller on this node waits for the results of the log entry that is being applied, so that neither
	// responses nor the counters for metrics are needed. It belongs to the goroutine that applies log entries.
	ResultsUnread bool
	// replaying is nil except during a replay. Then it collects what the judge would otherwise count and report.
	replaying *replayResult
	// KeepsArrivalOrder makes the judge take all steps in the order of their arrival, whatever their times say. It is set in a dry run,
	// which feeds stored histories to a shard of its own, already in the order in which their steps happened.
	KeepsArrivalOrder bool
	// ruleStepBuffer holds the step that is being judged, as the input for package rules. It is reused to spare each step an allocation.
	ruleStepBuffer rules.Step
	// recentBuffer is reused for the list of an instance's recent steps in each search for another order of them, to spare an allocation.
	recentBuffer []recentStep
	// Activity has the counters for this node's metrics. It is no part of the replicated state.
	Activity metricCounters
}

// LastRestore is what the judge must know of the last time that its shard was restored from a backup, or recovered after it had lost its
// quorum. Either may have lost steps, so deadlines count anew. The zero value says that neither has happened.
type LastRestore struct {
	// State is the catalog's description of the last restore from a backup, or nil.
	State *statev1.Restore
	// Ended is when the restore or the recovery ended on this shard, 0 if there was neither. Deadlines count from then for the instances
	// that had their last step before.
	Ended int64
}

// Spec returns the state of a version of a specification, or nil if the shard does not know that version.
func (j *Judge) Spec(key machine.SpecKey) *SpecVersionState { return j.Specs[key] }

// SpecOrNew returns the state of a version of a specification. For an unknown version it adds one, which has no definition yet.
func (j *Judge) SpecOrNew(key machine.SpecKey) *SpecVersionState {
	if version := j.Spec(key); version != nil {
		return version
	}
	version := NewSpecVersionState(key)
	j.Specs[key] = version
	return version
}

// Report sets the id and the time of a report, and adds it to the log of the shard and to its ledger.
func (j *Judge) Report(r *statev1.ReportRecord) {
	j.Reports.Add(r, j.Entry.Now)
	if j.Entry.Level >= feature.LastHappened {
		j.Ledger.TakeDated(r)
	} else if j.Entry.Level >= feature.Ledger {
		j.Ledger.Take(r)
	}
}

// VersionSpansOf returns which version of its specification has judged which steps of the instance in r, from the oldest version to the
// present one. It returns nil if r lists no earlier version, as for an instance that was never migrated.
func (j *Judge) VersionSpansOf(r *InstanceRecord) (all VersionSpans) {
	if len(r.EarlierVersions) == 0 {
		return nil
	}
	for _, e := range r.EarlierVersions {
		run := &RunState{}
		for _, v := range e.GetRunViolations() {
			run.Violations = append(run.Violations, &RunViolation{Record: v})
		}
		all = append(all, VersionSpan{j.earlierSpec(r.Spec, e), run, e.GetLastSeq()})
	}
	present := VersionSpan{Spec: j.Spec(r.Spec), lastSeq: math.MaxUint64}
	if r.Live != nil {
		present.run = r.Live.Run
	}
	return append(all, present)
}

// earlierSpec returns the version from which an instance was migrated. key names the specification, and e is what the instance remembers of
// that version. If the catalog has retired the version, the result is a stand-in with only the transitions and the error policy in e.
func (j *Judge) earlierSpec(key machine.SpecKey, e *statev1.EarlierVersion) *SpecVersionState {
	key.Version = e.GetVersion()
	version := j.Spec(key)
	if version == nil || version.Definition == nil {
		version = &SpecVersionState{Key: key, Retired: true}
		version.Define(&typesv1.Specification{Transitions: e.GetSpecified(), ErrorPolicy: e.GetErrorPolicy()})
	}
	return version
}

// attributeFinding returns the version of a specification under which the finding f counts. If f names a version, it is that one, so that a
// withdrawal counts where the withdrawn finding did. Otherwise it is the parameter version, whose number attributeFinding then writes into
// f if f is about a step from before a migration.
func (j *Judge) attributeFinding(f *typesv1.Finding, version *SpecVersionState, in *Instance) *SpecVersionState {
	if f.SpecVersion != 0 {
		return j.earlierSpec(version.Key, &statev1.EarlierVersion{Version: f.SpecVersion})
	}
	if f.Seq <= in.Migrated {
		f.SpecVersion = version.Key.Version
	}
	return version
}

// InstallRollout records in a version that the rollout to it has ended, so that steps which happened during the rollout and arrive
// afterwards are still allowed. r describes that rollout, comes from a command, and may be nil. If its end lies after the time of the
// present log entry, InstallRollout changes the end to that time.
func (j *Judge) InstallRollout(version *SpecVersionState, r *statev1.EndedRollout) {
	if r == nil || j.Entry.Level < feature.RolloutEnd {
		return
	}
	r.Ended = min(r.Ended, j.Entry.Now) // the clock of the catalog may be ahead
	version.SetRollout(r)
	j.SoonestDeadline = 0 // let the timers look at once: a state that the rollout allowed may be terminal now
}

// VersionForRequest returns the version of the specification whose transitions the step req may take. That is usually the instance's own
// version. It is the version of the preceding rollout, which allows both old and new transitions, if the step happened during that rollout,
// or if allowed steps have led the instance to a state that only the rollout version has.
func (j *Judge) VersionForRequest(version *SpecVersionState, in *Instance, req *StepRequest) *SpecVersionState {
	if version.Rollout == nil {
		return version
	}
	return version.versionForNextStep(in, &Step{Time: j.Entry.Now, StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence})
}

// VersionForFirstStep returns the version of the specification that judges an observation which begins or adopts an instance. If the
// observation happened during the rollout to the given version, that is the rollout version, which allows both old and new transitions.
// Otherwise, and always for an instance on an event clock, it is the given version.
func (j *Judge) VersionForFirstStep(version *SpecVersionState, o *statev1.Observation, req *StepRequest) *SpecVersionState {
	if o.GetEventClock() {
		return version
	}
	return j.VersionForRequest(version, &Instance{}, req)
}
