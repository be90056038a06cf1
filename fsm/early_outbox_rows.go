package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// earlyOutboxRowHandler decides whether a row of an outbox must wait for the other sources of its specification, and where: in its table, from
// which the relay sends it again, or in the shard as a held step. It has no state of its own.
//
// A row that lacks its instance or a cause stays in its table while another source is behind, which costs the shard no memory. So does the
// row of a busy instance that runs far ahead of another outbox, since a late step can go before only a limited number of stored steps.
//
// Rows that would adopt their instance cannot all wait in their tables: the earliest one must go first, and only the shard sees the rows of
// all outboxes. So the shard holds them, as contenders for the adoption, until all sources are read past the earliest. Those that it has no
// capacity for wait in their tables too.
//
// For example, "ship, at 10:03" of an unknown order arrives from the warehouse's outbox while that of billing is behind, and is held. Then
// billing's "pay, at 10:01" is held too. Once both outboxes are read past 10:01, pay adopts the order, and ship follows.
type earlyOutboxRowHandler struct {
	shard *Shard
	entry *machine.EntryInfo
}

func (s *Shard) earlyOutboxRows() earlyOutboxRowHandler {
	return earlyOutboxRowHandler{shard: s, entry: &s.machine.EntryInfo}
}

// holdOrRefuse checks whether a new request is an outbox row that must wait for other sources. If so, it holds the row, or refuses it so
// that the relay sends it again, and returns the response and true. Otherwise it may first let an earlier held row adopt the instance, so
// the caller must load the instance's record again. rec may be nil.
func (g earlyOutboxRowHandler) holdOrRefuse(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step) (res machine.Result, waits bool) {
	others, o := otherSourcesOf(c), c.GetObservation()
	if others == typesv1.OtherSources_OTHER_SOURCES_UNSPECIFIED || g.entry.Level < feature.OutboxesWait {
		return res, false
	}
	if outrunsOtherOutbox(rec.Instance(), o.GetReading()) {
		return machine.Refuse(typesv1.Reason_REASON_SEQUENCE_MISMATCH, "%q is far ahead of another outbox: send this step again", key.ID), true
	}
	unknown := rec.Instance() == nil && !g.beginsSurely(key, c)
	if !unknown && len(g.shard.causesOf(rec, c).missing) == 0 {
		return res, false
	}
	contenders := g.contenders(key)
	unconditional := len(c.GetAfter()) == 0 && c.GetIncarnation()|c.GetExpectedSeq() == 0 && o.GetRefused()+o.GetNoMemory() == ""
	joins := unknown && unconditional && (adopts(c) || len(contenders) > 0)
	switch {
	case joins && g.canHoldMore(key):
		held := proto.CloneOf(c) // the decoder of log entries reuses the memory of c
		held.After, held.Observation.SourceBehind = []string{spec.Initialisation}, adopts(c)
		return g.shard.holdStep(rec, key, held), true
	case others == typesv1.OtherSources_OTHER_SOURCES_BEHIND:
		return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND,
			"an earlier step of %q may still come from another source: send this step again", key.ID), true
	case len(contenders) > 0 && contenders[0].happened() <= c.GetEventTime():
		g.adoptByFirst(key)
	}
	return res, false
}

// maxStepsAhead is how many steps an instance with several outboxes may take beyond the time that the slowest of them has delivered.
// Further rows wait, so that the late steps of the slow outbox can still be inserted where they belong.
const maxStepsAhead = 32

// outrunsOtherOutbox reports whether a new outbox row must wait because its instance is too far ahead: the instance also has steps of
// another outbox, and its last maxStepsAhead steps happened after the time up to which the other sources are stored. r is the source info
// of the row, which gives that time. The instance may be nil.
func outrunsOtherOutbox(in *judge.Instance, r *typesv1.Reading) bool {
	if in == nil || r.GetOthersStored() == 0 || in.History.Len() < maxStepsAhead {
		return false
	}
	isOther := func(d missingstep.Delivery) bool { return d.Outbox != r.GetOutbox() }
	last := in.History.UpTo(in.Latest(), maxStepsAhead)
	isAhead := len(last) > 0 && in.History.At(last[0]).Happened() > r.GetOthersStored()
	return isAhead && slices.ContainsFunc(in.Rounds.All(), isOther)
}

// beginsSurely reports whether an outbox row can start its unknown instance without a guess, so that it need not wait for earlier steps
// from other sources. A row that may adopt can do so only if the instance must be new, or if its version is not installed.
func (g earlyOutboxRowHandler) beginsSurely(key machine.Key, c *statev1.Step) bool {
	if !adopts(c) {
		return mayBegin(c.GetObservation())
	}
	version := g.versionToBegin(key, c)
	return version == nil || version.ImpliesBeginning(c)
}

// versionToBegin returns the version of the specification with which the row c would begin its instance, or nil if the shard lacks it.
func (g earlyOutboxRowHandler) versionToBegin(key machine.Key, c *statev1.Step) *judge.SpecVersionState {
	o := c.GetObservation()
	version, _ := g.shard.versionForNewInstance(machine.SpecKey{Namespace: key.Namespace, Name: o.GetSpec(), Version: o.GetSpecVersion()}, "")
	return version
}

// canHoldMore reports whether the shard can hold one more outbox row for an identifier. Such rows may use half of the memory for held
// steps. A namespace may use only a quarter of what is still free of that half, so that each further namespace finds some capacity.
func (g earlyOutboxRowHandler) canHoldMore(key machine.Key) bool {
	left := MaxHeldBytes/2 - max(g.shard.heldBytes, g.shard.heldCount*minHeldStepBytes)
	return g.shard.hasSpareHolds(key) && g.shard.heldByNamespace[key.Namespace] < left/4
}

// contenders returns the held outbox rows of an identifier that wait to adopt its instance, the earliest first. Only one of them will.
func (g earlyOutboxRowHandler) contenders(key machine.Key) []heldStep {
	return slices.DeleteFunc(g.heldByTime(key), func(st heldStep) bool { return !st.waitsToAdopt() })
}

// heldByTime returns a new list of the held steps of an identifier, sorted by when they happened.
func (g earlyOutboxRowHandler) heldByTime(key machine.Key) []heldStep {
	return slices.SortedStableFunc(slices.Values(g.shard.heldStepsOf(key).all()), func(a, b heldStep) int { return cmp.Compare(a.happened(), b.happened()) })
}

// adoptByFirst applies the held outbox rows that wait to adopt an unknown instance, the earliest first, until one has adopted it. The
// identifier's other held steps follow in the order of their times. It returns the steps that were stored.
func (g earlyOutboxRowHandler) adoptByFirst(key machine.Key) (took []machine.StepRef) {
	for list := g.contenders(key); len(list) > 0 && g.shard.loadRecord(key).Instance() == nil; list = g.contenders(key) {
		first := g.firstContender(key, list)
		g.shard.setHeld(key, slices.DeleteFunc(g.heldByTime(key), func(st heldStep) bool { return st.cmd == first.cmd }))
		own, _ := g.shard.takeHeld(key, first)
		took = slices.Concat(took, own, g.shard.releaseHeld(key, first.cmd.GetRequestId()))
	}
	return took
}

// firstContender chooses the held outbox row that is to adopt an instance, from a list that is sorted by time. That is the earliest row,
// unless the first row of another outbox is within the clock tolerance of it, and comes before it by the specification. The choice matters,
// since no replay corrects an adoption.
func (g earlyOutboxRowHandler) firstContender(key machine.Key, list []heldStep) heldStep {
	first, version := list[0], g.versionToBegin(key, list[0].cmd)
	if version == nil {
		return first
	}
	seen := map[uint32]bool{}
	for _, st := range list {
		outbox := deliveryOf(st.cmd, 0).Outbox
		mayBeFirst := !seen[outbox] && st.happened()-list[0].happened() <= version.TimeSettings.Tolerance
		if mayBeFirst && adoptionDistance(version, st.cmd, first.cmd) < adoptionDistance(version, first.cmd, st.cmd) {
			first = st
		}
		seen[outbox] = true
	}
	return first
}

// adoptionDistance helps to order two requests, a and b, that could each adopt the same instance. It says how directly the first leads to
// the state in which the second would adopt it: 0 by its own action, 1 by further steps, and 2 if it is not known to lead there.
func adoptionDistance(version *judge.SpecVersionState, a, b *statev1.Step) int {
	before, _ := version.FirstStepFor(a, "")
	after, _ := version.FirstStepFor(b, "")
	switch from, to := before.T.To, after.T.To; {
	case from == "" || to == "":
	case slices.Contains(version.Table().Targets(from, a.GetAction()), to):
		return 0
	case version.ActionsInGap(from, to).Known:
		return 1
	}
	return 2
}

// otherSourcesOf returns what the relay of an outbox row says of the specification's other sources: whether they are read past the row's
// time, or are behind.
func otherSourcesOf(c *statev1.Step) typesv1.OtherSources {
	return c.GetObservation().GetReading().GetOtherSources()
}

// rowWaits reports whether a refusal of the step c, for the given reason, only tells a relay to send its outbox row again later, because
// another source is behind.
func rowWaits(c *statev1.Step, why typesv1.Reason) bool {
	return why == typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND && otherSourcesOf(c) == typesv1.OtherSources_OTHER_SOURCES_BEHIND
}

// adopts reports whether a request may adopt its instance if that is unknown.
func adopts(c *statev1.Step) bool {
	return c.GetObservation().GetMode() == statev1.Observation_MODE_ADOPT
}
