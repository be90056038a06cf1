package instance

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// stepResultJSON is the answer of instance init, instance transition and instance adopt.
type stepResultJSON struct {
	Namespace   string `json:"namespace"`
	ID          string `json:"id"` // the identifier of the instance
	Incarnation uint64 `json:"incarnation"`
	Seq         uint64 `json:"seq"`
	FromState   string `json:"from_state"`
	Action      string `json:"action"`
	State       string `json:"state"`  // the state after the step
	Effect      string `json:"effect"` // an [effect](#values-that-many-commands-use)
	Kind        string `json:"kind"`   // a [kind of step](#values-that-many-commands-use)
	view.OutcomeJSON
	Verdict   string              `json:"verdict"`
	Judgement *view.JudgementJSON `json:"judgement"`
	Rejected  bool                `json:"rejected"` // the error policy rejects the step; it is stored, and the exit status is 1
	Duplicate bool                `json:"duplicate"`
	OffModel  bool                `json:"off_model"`
	// RunViolation is null unless the steps of the instance prove a violation of the specification. The
	// proof does not depend on the model.
	RunViolation *view.RunViolationJSON `json:"run_violation"`
	Spec         string                 `json:"spec"`
	SpecVersion  uint64                 `json:"spec_version"`
	ModelVersion uint64                 `json:"model_version"`
	Shard        uint32                 `json:"shard"`
	Index        uint64                 `json:"index"` // the position of the step in the log of the shard
	// Allowed is set for a step that the specification allows and the model had not seen.
	Allowed bool          `json:"allowed"`
	Held    *heldStepJSON `json:"held"` // null unless the step waits for others, and has no `seq` yet

	BrokenRules    []string               `json:"broken_rules"`    // the rules that the step broke
	UncheckedRules []string               `json:"unchecked_rules"` // those that could not be checked
	Findings       []view.RuleFindingJSON `json:"findings"`        // the details of both

	Late          bool     `json:"late"`           // it arrived after a step that happened later; `state` is then the one at its place
	Revisable     bool     `json:"revisable"`      // it is forbidden, and a late step may still withdraw that
	WithdrawnSeqs []uint64 `json:"withdrawn_seqs"` // the steps of which it has withdrawn a deviation
}

// heldStepJSON is a step that is stored and waits for the steps that it follows from.
type heldStepJSON struct {
	RequestID string        `json:"request_id"` // the request id of the step
	Action    string        `json:"action"`
	State     string        `json:"state"`     // the state after it; empty if the specification determines it
	WaitsFor  []string      `json:"waits_for"` // the missing request ids that it follows from
	Time      view.JSONTime `json:"time"`      // since when it waits
	EventTime view.JSONTime `json:"event_time"`
	Until     view.JSONTime `json:"until"` // when it is applied without them

	Data map[string]string `json:"data"` // the data of the step
}

// InstanceJSON is one instance, as in instance list.
type InstanceJSON struct {
	Namespace   string            `json:"namespace"`
	ID          string            `json:"id"` // the identifier of the instance
	Incarnation uint64            `json:"incarnation"`
	Spec        string            `json:"spec"`
	SpecVersion uint64            `json:"spec_version"`
	State       string            `json:"state"`       // its present state
	Conformance string            `json:"conformance"` // the worst of its steps, in the order `ok`, `unchecked`, `new`, `pending`, `unclear`, `forbidden`
	Deviating   bool              `json:"deviating"`   // it counts as deviating in `spex instance count`; `conformance` may still be `ok`
	Overdue     bool              `json:"overdue"`     // a step has not come whose deadline has passed, by a timeout or by a rule
	Seq         uint64            `json:"seq"`         // the sequence number of its last step
	Meta        map[string]string `json:"meta"`        // the metadata that it began with
	Adopted     bool              `json:"adopted"`     // it was first seen in the middle of its life
	CreatedAt   view.JSONTime     `json:"created_at"`  // the time of its first step
	UpdatedAt   view.JSONTime     `json:"updated_at"`  // the time of its last step
	OffModel    bool              `json:"off_model"`
	// RunViolation is null unless the steps of the instance prove a violation of the specification. The
	// proof does not depend on the model.
	RunViolation *view.RunViolationJSON `json:"run_violation"`
	Awaiting     uint32                 `json:"awaiting"`
	Deadline     view.JSONTime          `json:"deadline"`   // when the next step is due; null if the instance may stay in its state
	TimedOut     bool                   `json:"timed_out"`  // the deadline has passed, and was reported
	PruneAt      view.JSONTime          `json:"prune_at"`   // when it will be removed; null if not in its present state
	Held         uint32                 `json:"held"`       // steps that wait for others
	HeldSince    view.JSONTime          `json:"held_since"` // since when the first of them waits
	WaitsFor     []string               `json:"waits_for"`  // the request ids that they miss
	Lost         uint32                 `json:"lost"`       // held steps that could not be applied, up to 100
	Shard        uint32                 `json:"shard"`

	BrokenRules    []string          `json:"broken_rules"`    // the rules that its steps broke
	OverdueRules   []string          `json:"overdue_rules"`   // those whose deadline it missed
	UncheckedRules []string          `json:"unchecked_rules"` // those that could not be checked
	Expected       []expectationJSON `json:"expected"`        // the deadlines of rules whose step has not come, up to 16, the earliest first

	OrderUnknown bool `json:"order_unknown"` // it is unchecked: it deviates by event times that are too close to trust, and not in another order

	LacksStep    bool              `json:"lacks_step"`    // it is not fully checked: a step is missing, came too late, or has lost its commit
	MissingSteps []MissingStepJSON `json:"missing_steps"` // the steps that it lacks

	LostCommits []view.LostCommitJSON `json:"lost_commits,omitempty"` // the steps that the databases of outboxes have lost, if any

	NotChecked         []doubtJSON         `json:"not_checked"`         // every reason for which it is not fully checked; empty if all its steps are checked
	PossibleDeviations []view.PossibleJSON `json:"possible_deviations"` // its faults that are not proved, up to 16
}

// stepJSON is one entry of a history.
type stepJSON struct {
	Seq       uint64        `json:"seq"`
	FromState string        `json:"from_state"`
	Action    string        `json:"action"`
	State     string        `json:"state"` // the state after the step
	Kind      string        `json:"kind"`  // a [kind of step](#values-that-many-commands-use)
	Time      view.JSONTime `json:"time"`  // when the step was stored
	EventTime view.JSONTime `json:"event_time"`
	view.OutcomeJSON
	TimedOut     bool                   `json:"timed_out"` // the next step did not come in time
	Verdict      string                 `json:"verdict"`
	Judgement    *view.JudgementJSON    `json:"judgement"`
	RunViolation *view.RunViolationJSON `json:"run_violation"` // only for the step that proves the violation
	// Allowed is set for a step that the specification allows and the model had not seen.
	Allowed bool `json:"allowed"`

	Data     map[string]string      `json:"data"`     // the data of the step
	Findings []view.RuleFindingJSON `json:"findings"` // what rules found at the step, and the deadlines that it opened and that passed

	Place     uint64 `json:"place"`      // its number in the order in which the steps happened; `seq` counts their arrivals
	Late      bool   `json:"late"`       // it arrived after a step that happened later
	ToldTwice bool   `json:"told_twice"` // a program and a source have both told of it

	view.ProvenanceJSON
	Revision *revisionJSON `json:"revision"` // null unless a late step has changed its result

	PossibleDeviations []view.PossibleJSON `json:"possible_deviations,omitempty"` // only if the step is at fault in one

	// fold is the transaction of the step, if the history shows that as one line.
	fold *spexv1.Fold
}

// readJSON states how fresh an answer is.
type readJSON struct {
	Consistency string  `json:"consistency"` // `linearizable` or `stale`
	Shard       uint32  `json:"shard"`
	Index       uint64  `json:"index"`       // the log index that the replica had applied
	AgeSeconds  float64 `json:"age_seconds"` // the greatest possible age; 0 for a linearizable read
	NodeID      string  `json:"node_id"`     // the node of the replica
}

// InstanceHistoryJSON is the answer of instance get: the instance and its
// kept steps, oldest first, or with --history a page of them, newest first.
type InstanceHistoryJSON struct {
	InstanceJSON
	FirstKeptSeq uint64         `json:"first_kept_seq"` // the oldest step that is kept
	History      []stepJSON     `json:"history"`        // the kept steps by `place`, oldest first; with `--history N` the N that arrived last, newest first
	HeldSteps    []heldStepJSON `json:"held_steps"`     // in the order of their arrival; empty with `--page`
	LostSteps    []lostStepJSON `json:"lost_steps"`     // held steps that could not be applied, oldest first; empty with `--page`
	Positions    []positionJSON `json:"positions"`      // the last position of each source
	Links        []string       `json:"links"`          // the identifiers of related instances, oldest first
	MoreLinks    bool           `json:"more_links"`     // there have been more links than these
	NextPage     string         `json:"next_page"`      // with `--history`, the `--page` for older steps; empty if there are none
	Read         readJSON       `json:"read"`           // how fresh the response is

	// singleSteps is set if the text is not to fold the steps of a transaction.
	singleSteps bool
}

// deletedJSON is the answer of instance delete.
type deletedJSON struct {
	Namespace   string `json:"namespace"`
	ID          string `json:"id"`          // the identifier of the instance
	Deleted     bool   `json:"deleted"`     // false if there was no such instance, which is no failure
	Incarnation uint64 `json:"incarnation"` // the incarnation that was deleted, or 0
	Duplicate   bool   `json:"duplicate"`
}

// deletedMatchingJSON is the answer of instance delete --where.
type deletedMatchingJSON struct {
	Namespace   string `json:"namespace"`
	DryRun      bool   `json:"dry_run"`     // nothing was deleted, because `--yes` was missing
	Matched     uint64 `json:"matched"`     // instances that matched
	Deleted     uint64 `json:"deleted"`     // those that were deleted
	MovedOn     uint64 `json:"moved_on"`    // those that took a step or disappeared before
	Examined    uint64 `json:"examined"`    // instances that were examined
	Unevaluated uint64 `json:"unevaluated"` // those for which the expression has no value; they are not deleted
}

// expectationJSON is a deadline of a rule whose step has not come.
type expectationJSON struct {
	Rule     string        `json:"rule"`     // the name of the rule
	Key      []string      `json:"key"`      // the values of the fields of `per`
	Seq      uint64        `json:"seq"`      // the step that opened the deadline
	Deadline view.JSONTime `json:"deadline"` // the last instant that is in time
	Overdue  bool          `json:"overdue"`  // it has passed, and was reported
}

func expectationToJSON(e *spexv1.Expectation) expectationJSON {
	return expectationJSON{Rule: e.GetRule(), Key: view.ListJSON(e.GetKey()), Seq: e.GetSeq(), Deadline: view.TimeJSON(e.GetDeadline()), Overdue: e.GetOverdue()}
}

// notes returns what a history shows below a step.
func (s stepJSON) notes() []string {
	notes := []string{view.ShowData(s.Data)}
	var deadlines []string
	for _, f := range s.Findings {
		if f.Deadline.Time().IsZero() { // the explanation of the step explains the finding
			notes = append(notes, f.Headline())
		} else {
			deadlines = append(deadlines, f.Headline(), f.Explanation)
		}
	}
	notes = append(notes, view.WithCauses(s.Explanation, s.Findings...))
	notes = append(notes, deadlines...)
	notes = append(notes, s.possibleNotes()...)
	if note := s.timeoutNote(); note != "" {
		notes = append(notes, note)
	}
	return append(notes, s.orderNotes()...)
}

// timeoutNote tells of a timeout after the step, unless a finding does.
func (s stepJSON) timeoutNote() string {
	isTimeout := func(f view.RuleFindingJSON) bool { return f.Rule == "" && !f.Deadline.Time().IsZero() }
	if !s.TimedOut || slices.ContainsFunc(s.Findings, isTimeout) {
		return ""
	}
	return triage.TimeoutCaption(s.State) + ": the next step did not come in time"
}

// conformanceCell returns the conformance of the instance. That is about its steps, so the cell adds what is wrong besides them.
func (i InstanceJSON) conformanceCell() cli.Cell {
	but := ""
	switch {
	case i.Conformance == client.ConformanceForbidden:
	case len(i.BrokenRules) > 0:
		but = "broke a rule"
	case i.Overdue:
		but = "overdue"
	case len(i.OverdueRules) > 0:
		but = "was late"
	}
	cell := view.ConformanceCell(i.Conformance)
	switch {
	case but != "":
		return cli.Cell{Text: cell.Text + ", but " + but, Style: cli.Bad}
	case len(i.NotChecked) == 0, i.Conformance == client.ConformancePending && i.onlyWaits():
		return cell
	}
	return uncheckedCell(i.Conformance)
}

// eachRuleOutcome calls show with the rules of the instance that are broken and overdue, if there are any.
func (i InstanceJSON) eachRuleOutcome(show func(outcome string, rules cli.Cell)) {
	some := func(outcome string, rules []string) {
		if len(rules) > 0 {
			show(outcome, cli.Cell{Text: strings.Join(rules, ", "), Style: cli.Bad})
		}
	}
	some("broken", i.BrokenRules)
	some("overdue", i.OverdueRules)
}

func (e expectationJSON) cell() cli.Cell {
	rule := e.Rule
	if len(e.Key) > 0 {
		rule += " (" + strings.Join(e.Key, ", ") + ")"
	}
	text := fmt.Sprintf("a step for %s by %s, after step %d", rule, cli.ShowSecond(e.Deadline.Time()), e.Seq)
	if e.Overdue {
		return cli.Cell{Text: text + ": overdue", Style: cli.Bad}
	}
	return cli.Cell{Text: text}
}

func stepResultToJSON(r *spexv1.StepResponse) stepResultJSON {
	out := stepResultJSON{
		Namespace:    r.GetNamespace(),
		ID:           r.GetId(),
		Incarnation:  r.GetIncarnation(),
		Seq:          r.GetSeq(),
		FromState:    r.GetFromState(),
		Action:       r.GetAction(),
		State:        r.GetState(),
		Effect:       effectName(r.GetEffect()),
		Kind:         stepKindName(r.GetKind()),
		Verdict:      view.VerdictName(r.GetVerdict()),
		Judgement:    view.JudgementToJSON(r.GetJudgement()),
		Rejected:     r.GetRejected(),
		Duplicate:    r.GetDuplicate(),
		OffModel:     r.GetOffModel(),
		RunViolation: view.RunViolationToJSON(r.GetRunViolation()),
		Spec:         r.GetSpec(),
		SpecVersion:  r.GetSpecVersion(),
		ModelVersion: r.GetModelVersion(),
		Shard:        r.GetShard(),
		Index:        r.GetIndex(),
		Allowed:      r.GetAllowed(),
		OutcomeJSON:  view.OutcomeToJSON(r),

		BrokenRules:    view.ListJSON(r.GetBrokenRules()),
		UncheckedRules: view.ListJSON(r.GetUncheckedRules()),
		Findings:       cli.MapSlice(r.GetFindings(), view.RuleFindingToJSON),

		Late:          r.GetLate(),
		Revisable:     r.GetRevisable(),
		WithdrawnSeqs: append([]uint64{}, r.GetWithdrawnSeqs()...),
	}
	if r.GetHeld() != nil {
		held := heldStepToJSON(r.GetHeld())
		out.Held = &held
	}
	return out
}

// InstanceToJSON converts an instance, which may be nil.
func InstanceToJSON(i *spexv1.Instance) InstanceJSON {
	return InstanceJSON{
		Namespace:    i.GetNamespace(),
		ID:           i.GetId(),
		Incarnation:  i.GetIncarnation(),
		Spec:         i.GetSpec(),
		SpecVersion:  i.GetSpecVersion(),
		State:        i.GetState(),
		Seq:          i.GetSeq(),
		Meta:         view.DataJSON(i.GetMeta()),
		CreatedAt:    view.TimeJSON(i.GetCreatedAt()),
		UpdatedAt:    view.TimeJSON(i.GetUpdatedAt()),
		OffModel:     i.GetOffModel(),
		RunViolation: view.RunViolationToJSON(i.GetRunViolation()),
		Awaiting:     i.GetAwaiting(),
		Deadline:     view.TimeJSON(i.GetDeadline()),
		TimedOut:     i.GetTimedOut(),
		PruneAt:      view.TimeJSON(i.GetPruneAt()),
		Held:         i.GetHeld(),
		HeldSince:    view.TimeJSON(i.GetHeldSince()),
		WaitsFor:     append([]string{}, i.GetWaitsFor()...),
		Shard:        i.GetShard(),
		Conformance:  i.GetConformance(),
		Deviating:    protocol.Deviating(i),
		Overdue:      protocol.Overdue(i),
		Lost:         i.GetLost(),
		Adopted:      i.GetAdopted(),
		OrderUnknown: i.GetOrderUnknown(), LacksStep: i.GetLacksStep(), MissingSteps: missingStepsJSON(i),
		LostCommits: cli.MapSlice(i.GetLostCommits(), view.LostCommitToJSON),

		BrokenRules:    view.ListJSON(i.GetBrokenRules()),
		OverdueRules:   view.ListJSON(i.GetOverdueRules()),
		UncheckedRules: view.ListJSON(i.GetUncheckedRules()),
		Expected:       cli.MapSlice(i.GetExpected(), expectationToJSON),

		NotChecked:         doubtsOf(i),
		PossibleDeviations: cli.MapSlice(i.GetPossibleDeviations(), view.PossibleToJSON),
	}
}

func stepToJSON(s *spexv1.Step) stepJSON {
	return stepJSON{
		Seq:          s.GetSeq(),
		FromState:    s.GetFromState(),
		Action:       s.GetAction(),
		State:        s.GetState(),
		Kind:         stepKindName(s.GetKind()),
		Time:         view.TimeJSON(s.GetTime()),
		EventTime:    view.TimeJSON(s.GetEventTime()),
		Verdict:      view.VerdictName(s.GetVerdict()),
		Judgement:    view.JudgementToJSON(s.GetJudgement()),
		RunViolation: view.RunViolationToJSON(s.GetRunViolation()),
		Allowed:      s.GetAllowed(),
		TimedOut:     s.GetTimedOut(),
		OutcomeJSON:  view.OutcomeToJSON(s),
		Data:         view.DataJSON(s.GetData()),
		Findings:     cli.MapSlice(s.GetFindings(), view.RuleFindingToJSON),
		Place:        s.GetPlace(),
		Late:         s.GetLate(),
		ToldTwice:    s.GetToldTwice(),

		ProvenanceJSON: view.ProvenanceToJSON(s),
		Revision:       revisionToJSON(s.GetRevision()),

		PossibleDeviations: cli.MapSlice(s.GetPossibleDeviations(), view.PossibleToJSON),
	}
}

func readToJSON(r *spexv1.ReadInfo, stale bool) readJSON {
	out := readJSON{
		Consistency: "linearizable",
		Shard:       r.GetShard(),
		Index:       r.GetIndex(),
		AgeSeconds:  time.Duration(r.GetAgeNanos()).Seconds(),
		NodeID:      r.GetNodeId(),
	}
	if stale {
		out.Consistency = "stale"
	}
	return out
}
