// Package rollout lets a workflow change while its instances run.
//
// During a deployment, old and new code report steps side by side. Bridge joins the old and the new version of a specification into a
// rollout version, which allows what either of them allows. A rollout is open while the newest version is a rollout version.
//
// If one action leads to paid in the old version and to review in the new one, a step that names no state leads to the joined state "paid |
// review", which allows what its members allow. A rule or a timeout that cannot be joined is suspended: it is not checked during the
// rollout.
//
// A rollout version is judged, migrated to and backed up like any other version. It carries both definitions, so a rollout has no other
// state, and does not depend on versions that may be retired.
package rollout

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Bridge returns the compiled rollout version that allows what either of the compiled versions from and to allows. number is the version
// number of from. The error says why there can be no such version, and what to do.
func Bridge(from, to *typesv1.Specification, number uint64) (*typesv1.Specification, error) {
	return Plan{From: from, To: to, Number: number}.Bridge()
}

// A Plan says what a rollout version is made of.
type Plan struct {
	// From and To are the compiled old and new version, and Number is the version number of From.
	From, To *typesv1.Specification
	Number   uint64
	// Between has the earlier new versions of a rollout that was corrected. Their code may run too, so their transitions and times count.
	Between []*typesv1.Specification
	// ChecksNewRules holds the old code to a new rule too, if that code reports all that the rule reads.
	ChecksNewRules bool
}

// Bridge returns the compiled rollout version. The error says why there can be no such version, and what to do.
func (p Plan) Bridge() (*typesv1.Specification, error) {
	from, to := p.From, p.To
	if !lookup.Judges(from) || !lookup.Judges(to) {
		return nil, errors.New("a learned model may have its own names for states, so Spex cannot tell which ones correspond: " +
			"give both versions 'model: specification', or write a version that allows both ways, apply it and migrate")
	}
	old, errOld := spec.FromProto(from)
	next, errNext := spec.FromProto(to)
	if err := errors.Join(errOld, errNext); err != nil {
		return nil, err
	}
	both, err := joinSettings(old, next)
	if err != nil {
		return nil, err
	}
	ends := []*indexedVersion{newIndexedVersion(from), newIndexedVersion(to)}
	newer := []*spec.Specification{next}
	for _, def := range p.Between {
		s, err := spec.FromProto(def)
		if err != nil {
			return nil, err
		}
		ends, newer = append(ends, newIndexedVersion(def)), append(newer, s)
	}
	if err := joinTransitions(both, old, newer); err != nil {
		return nil, err
	}
	both.Normalize()
	if err := both.Validate(); err != nil {
		return nil, fmt.Errorf("both versions together are not valid: %w", err)
	}
	joinRetention(both, ends)
	suspended := joinRules(both, ends, p.ChecksNewRules)
	suspended = append(suspended, joinTimeouts(both, ends)...)
	bridge, err := compile.Specification(both.Proto())
	if err != nil {
		return nil, fmt.Errorf("both versions together are not valid: %w", err)
	}
	bridge.Rollout = &typesv1.Rollout{FromVersion: p.Number, From: encode(from), To: encode(to), Suspended: suspended}
	return bridge, nil
}

// joinSettings returns a specification with the data fields of both versions, and the more lenient value of each setting. It has no
// transitions, rules or timeouts yet.
func joinSettings(old, next *spec.Specification) (*spec.Specification, error) {
	if old.ArrivalOrder != next.ArrivalOrder {
		return nil, errors.New("only one version has 'clock_tolerance: any': change that line before or after the rollout")
	}
	both := &spec.Specification{
		Name: next.Name, Description: next.Description, FirstModel: next.FirstModel, OnMissingModel: next.OnMissingModel,
		ArrivalOrder: next.ArrivalOrder, Data: map[string]typesv1.DataType{},
		ExactTimes:   old.ExactTimes && next.ExactTimes,
		CauseTimeout: max(old.CauseTimeout, next.CauseTimeout),
		HistoryLimit: max(old.HistoryLimit, next.HistoryLimit),
		RulePolicy:   lenient(old.RulePolicy, next.RulePolicy),
		Policy: spec.Policy{
			DeviationStillEquivalent: lenient(old.Policy.DeviationStillEquivalent, next.Policy.DeviationStillEquivalent),
			DeviationNotEquivalent:   lenient(old.Policy.DeviationNotEquivalent, next.Policy.DeviationNotEquivalent),
			TransitionTimeout:        lenient(old.Policy.TransitionTimeout, next.Policy.TransitionTimeout),
			CoverageGap:              lenient(old.Policy.CoverageGap, next.Policy.CoverageGap),
		},
	}
	if !both.ArrivalOrder {
		both.ClockTolerance = max(cmp.Or(old.ClockTolerance, spec.DefaultClockTolerance), cmp.Or(next.ClockTolerance, spec.DefaultClockTolerance))
	}
	maps.Copy(both.Data, old.Data)
	for _, field := range slices.Sorted(maps.Keys(next.Data)) {
		if was, declared := old.Data[field]; declared && was != next.Data[field] {
			return nil, fmt.Errorf("the field %q changes its type: give the new field another name", field)
		}
		both.Data[field] = next.Data[field]
	}
	return both, nil
}

func lenient(old, next typesv1.ErrorAction) typesv1.ErrorAction {
	if old == typesv1.ErrorAction_ERROR_ACTION_ACCEPT {
		return old
	}
	return next
}

func encode(s *typesv1.Specification) []byte {
	data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(s) // a valid specification has only valid texts
	return data
}

// Ends returns the old and the new version from which a rollout version was made.
func Ends(bridge *typesv1.Specification) (from, to *typesv1.Specification, err error) {
	from, to = &typesv1.Specification{}, &typesv1.Specification{}
	r := bridge.GetRollout()
	return from, to, errors.Join(proto.Unmarshal(r.GetFrom(), from), proto.Unmarshal(r.GetTo(), to))
}
