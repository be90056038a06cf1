package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Ids clash if order 17 exists and invoice 17 begins. The shard refuses the invoice, but its service goes on to report steps of "17". So
// the order keeps the refused beginning among its missing steps, with the specification of the invoice, its rival. From then on, a step
// that may be the invoice's is not judged. It may also be the order's, so it is a missing step there. Such a step may have
// overtaken the beginning, and is then stored in the order, where it proves nothing.

// isRequestOfRival reports whether a request that names the specification name is about another instance than the live one of rec. It is
// then no retry, although two services may well derive one request id from the identifier. The request may still be the retry of one for
// a deleted instance. rec may be nil.
func (s *Shard) isRequestOfRival(rec *judge.InstanceRecord, name, id string, body requests.Body) bool {
	in := rec.Instance()
	if in == nil || s.machine.Level < feature.IDClashes || cmp.Or(name, in.Spec.Name) == in.Spec.Name {
		return false
	}
	first, found := rec.Window.Find(id)
	if !found {
		return !s.mayHaveForgottenID(rec.Key, rec, id)
	}
	return first.Incarnation == in.Incarnation || !body.Is(first.Hash)
}

// recordClash notes in the live instance of rec that an instance of the version rival could not begin under its identifier. writable has
// the only specifications that the sender may write, and refused is the catalog's reason for allowing no instance of the rival, if any.
// began is the event time of the beginning, or 0. It returns an error if the rival must be installed first, which tells its actions.
func (m missingStepRecorder) recordClash(
	rec *judge.InstanceRecord, rival machine.SpecKey, writable machine.SpecScope, refused string, began int64,
) *refusal.Error {
	in := rec.Live
	if !m.active() || m.entry.Level < feature.IDClashes || refused != "" {
		return nil
	}
	if rival.Name == in.Spec.Name || !writable.Has(in.Spec.Name) || slices.Contains(rivalsOf(in), rival.Name) {
		return nil
	}
	version, err := m.shard.versionForNewInstance(rival, "")
	if err != nil {
		return err
	}
	m.doubtStepsOfRival(rec, version, min(cmp.Or(began, m.entry.Now), m.entry.Now))
	in.Missing = in.Missing.With(&statev1.MissingStep{
		Reason: missingstep.IDClash, Actions: []string{spec.Initialisation}, Specs: []string{strings.Clone(rival.Name)},
		From: m.entry.Now, Until: m.entry.Now, Seq: in.Seq, Steps: 1,
	})
	m.mergeIfTooMany(m.judge.Spec(in.Spec), in)
	m.shard.storeRecord(rec)
	return nil
}

// doubtStepsOfRival looks for stored steps that may belong to an instance of the version rival, which began at the given time. The instance
// of rec may be in the state before them, and may still take them itself.
func (m missingStepRecorder) doubtStepsOfRival(rec *judge.InstanceRecord, rival *judge.SpecVersionState, began int64) {
	in, own := rec.Live, m.judge.Spec(rec.Live.Spec)
	seqs := slices.DeleteFunc(in.History.UpTo(in.Latest(), in.History.Len()), func(seq uint64) bool {
		st := in.History.At(seq)
		isEarlier := seq == 1 || st.TimelineStep(seq, 0).NotAfter < began-own.TimeSettings.Tolerance
		return isEarlier || st.HasFlag(judge.FromSource) || !mayHaveStep(rival, &statev1.Step{Action: st.T.Action})
	})
	if len(seqs) == 0 {
		return
	}
	entry := doubtEntry(in, missingstep.IDClash, seqs)
	for _, undone := range entry.Undone.Commit.Steps {
		t := in.History.At(undone.Seq).T
		undone.Action = t.Action
		if t.From != t.To && !slices.Contains(entry.Undone.BackTo, t.From) {
			entry.Undone.BackTo = append(entry.Undone.BackTo, t.From)
		}
	}
	m.addDoubt(rec, entry)
}

// recordObservedClash is recordClash for an observation that names another specification. Only after a beginning may steps follow that
// name none.
func (m missingStepRecorder) recordObservedClash(rec *judge.InstanceRecord, c *statev1.Step) *refusal.Error {
	o := c.GetObservation()
	if o.GetMode() != statev1.Observation_MODE_BEGINS {
		return nil
	}
	rival := machine.SpecKey{Namespace: rec.Key.Namespace, Name: o.GetSpec(), Version: o.GetSpecVersion()}
	return m.recordClash(rec, rival, c.GetSpecs(), o.GetRefused(), c.GetEventTime())
}

// rivalsOf returns the specifications whose instances could not begin because in has their identifier.
func rivalsOf(in *judge.Instance) (names []string) {
	for _, missing := range in.Missing {
		if missing.Reason == missingstep.IDClash {
			names = append(names, missing.Specs...)
		}
	}
	return names
}

// mayBeOfRival reports whether the step c may belong to an instance that could not begin because the live instance of rec has its
// identifier.
func (m missingStepRecorder) mayBeOfRival(rec *judge.InstanceRecord, c *statev1.Step) bool {
	return slices.ContainsFunc(rivalsOf(rec.Live), func(name string) bool {
		fits := func(version *judge.SpecVersionState) bool {
			return version.Definition != nil && mayHaveStep(version, c)
		}
		return scopeOf(c).Has(name) && slices.ContainsFunc(m.shard.versionsOf(rec.Key.Namespace, name), fits)
	})
}

// mayHaveStep reports whether a version has the action of the step c or, if c names none, its state. One without transitions may have any.
func mayHaveStep(version *judge.SpecVersionState, c *statev1.Step) bool {
	switch {
	case len(version.Definition.GetTransitions()) == 0:
		return true
	case c.GetAction() == "":
		return version.Table().HasState(c.GetToState())
	}
	return version.Table().HasAction(c.GetAction())
}

// skipStepOfRival answers a step that may belong to a rival of the instance in rec. The step is not checked, and counts like the refused
// beginning. It gets no error, after which a client would give up the later steps of the identifier.
func (m missingStepRecorder) skipStepOfRival(rec *judge.InstanceRecord, c *statev1.Step, req judge.StepRequest) machine.Result {
	if mayHaveStep(m.judge.Spec(rec.Live.Spec), c) {
		m.recordStep(c, missingstep.IDClash, req.Arrived)
	}
	m.shard.outcomes.current.dropped = ledger.Refused(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE)
	res := m.shard.storeNoStep(rec.Key, rec, c, req, judge.EffectSkipped)
	res.Value.(*StepResult).Doubt = "The step is not checked: it " + missingstep.Why(missingstep.IDClash) + "."
	return res
}
