package judge

import (
	"math"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/reports"
	"github.com/spexio/spex/fsm/tally"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Judge decides what a step or a deadline means for the one instance that it is given, and counts what it finds. It has no
// store, no lock, no request ids and no held steps: its caller finds the record, and stores it afterwards.
type Judge struct {
	Entry *machine.EntryInfo
	// LastRestore is empty if there was none.
	LastRestore *LastRestore

	// Specs has the versions of specifications. The shard drops a version only when the catalog retires the
	// version, and no instance and nothing else on the shard refers to it (see referred).
	Specs map[machine.SpecKey]*SpecVersionState
	// Tallies counts transitions, by specification.
	Tallies tally.Counts
	// Awaiting holds the steps without a verdict, by their reference.
	Awaiting sorted.Tree[*AwaitingStep]
	// CatalogQueue has the items that the catalog has not acknowledged, by id.
	CatalogQueue sorted.Tree[*statev1.OutboxItem]
	NextQueueID  uint64
	Reports      reports.Log
	// Ledger counts the reports. It is empty before feature.Ledger.
	Ledger ledger.Ledger
	// Impact is empty before feature.Impact.
	Impact ImpactCounter
	// SoonestDeadline is the earliest deadline that the last entry may have added.
	SoonestDeadline int64
	Backlogs        backlogTracker
	OldSteps        recentOldSteps
	// ResultsUnread is set while no caller waits for the results of the entry. Like answers, it belongs to the goroutine that
	// calls Apply.
	ResultsUnread bool
	// replaying is set while steps are judged again. It gets what the judge would count and report.
	replaying *replayResult
	// KeepsArrivalOrder is set if the steps come in the order in which they happened, whatever their times say.
	KeepsArrivalOrder bool
	// ruleStepBuffer is the step that rules look at. It is here to spare each step an allocation.
	ruleStepBuffer rules.Step
	// recentBuffer is there to spare each search an allocation.
	recentBuffer []recentStep
	// Activity is no part of the state.
	Activity activityCounts
}

// LastRestore is what the judge must know of the newest restore or recovery of its shard. The zero value says that there was none.
type LastRestore struct {
	// State is the restore as the catalog describes it, or nil.
	State *statev1.Restore
	// Ended is when the restore or the recovery ended on this shard, 0 if there was neither. Deadlines count from then for the instances
	// that had their last step before.
	Ended int64
}

// Spec returns nil for a version that the shard does not know.
func (j *Judge) Spec(key machine.SpecKey) *SpecVersionState { return j.Specs[key] }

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

func (j *Judge) VersionSpansOf(r *InstanceRecord) (all VersionSpans) {
	if len(r.Earlier) == 0 {
		return nil
	}
	for _, e := range r.Earlier {
		run := &RunState{}
		for _, v := range e.GetRunViolations() {
			run.Violations = append(run.Violations, &RunViolation{Record: v})
		}
		all = append(all, VersionSpan{j.earlierSpec(r.Spec, e), run, e.GetLastSeq()})
	}
	present := VersionSpan{Spec: j.Spec(r.Spec), last: math.MaxUint64}
	if r.Live != nil {
		present.run = r.Live.Run
	}
	return append(all, present)
}

// earlierSpec returns another version of a specification, or a stand-in if it is retired.
func (j *Judge) earlierSpec(key machine.SpecKey, e *statev1.EarlierVersion) *SpecVersionState {
	key.Version = e.GetVersion()
	version := j.Spec(key)
	if version == nil || version.Definition == nil {
		version = &SpecVersionState{Key: key, Retired: true}
		version.Define(&typesv1.Specification{Transitions: e.GetSpecified(), ErrorPolicy: e.GetErrorPolicy()})
	}
	return version
}

// attribute returns the version under which a finding counts, and notes it in a finding about a step before a migration. A
// withdrawal counts where the first finding did.
func (j *Judge) attribute(f *typesv1.Finding, version *SpecVersionState, in *Instance) *SpecVersionState {
	if f.SpecVersion != 0 {
		return j.earlierSpec(version.Key, &statev1.EarlierVersion{Version: f.SpecVersion})
	}
	if f.Seq <= in.Migrated {
		f.SpecVersion = version.Key.Version
	}
	return version
}

// InstallRollout is SetRollout for the content of a command.
func (j *Judge) InstallRollout(version *SpecVersionState, r *statev1.EndedRollout) {
	if r == nil || j.Entry.Level < feature.RolloutEnd {
		return
	}
	r.Ended = min(r.Ended, j.Entry.Now) // the clock of the catalog may be ahead
	version.SetRollout(r)
	j.SoonestDeadline = 0 // a state of the bridge may be terminal now
}

// VersionForRequest is versionForNextStep for a step that is not stored yet.
func (j *Judge) VersionForRequest(version *SpecVersionState, in *Instance, req *StepRequest) *SpecVersionState {
	if version.Rollout == nil {
		return version
	}
	return version.versionForNextStep(in, &Step{Time: j.Entry.Now, StepInput: req.StepInput, OrderEvidence: req.OrderEvidence})
}

// VersionForFirstStep is VersionForRequest for the observation that begins or adopts an instance.
func (j *Judge) VersionForFirstStep(version *SpecVersionState, o *statev1.Observation, req *StepRequest) *SpecVersionState {
	if o.GetEventClock() {
		return version
	}
	return j.VersionForRequest(version, &Instance{}, req)
}
