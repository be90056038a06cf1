package rules

import (
	"bytes"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file copies and compares rule states. A search for another order of an instance's steps does both for each step that it tries.

// Clone returns a deep copy of a rule state, or nil for nil.
func Clone(state *statev1.RuleState) *statev1.RuleState {
	if state == nil {
		return nil
	}
	c := &statev1.RuleState{
		Totals: bytes.Clone(state.Totals), Deadlines: cloneDeadlines(state.Deadlines), Incomplete: state.Incomplete, Full: state.Full,
		Broken: state.Broken, Unchecked: state.Unchecked, Late: state.Late, EventClock: state.EventClock, LogEnded: state.LogEnded,
		IdleDue: state.IdleDue, ImpossibleSeq: state.ImpossibleSeq, Doubts: cloneAll(state.Doubts), Unseen: cloneAll(state.Unseen),
		ListedElsewhere: state.ListedElsewhere, ListedAsAdoption: state.ListedAsAdoption, ListedAsUnseen: state.ListedAsUnseen,
		ListedSeq: state.ListedSeq,
	}
	if state.Partial != nil {
		c.Partial = proto.CloneOf(state.Partial)
	}
	if state.Recall != nil {
		c.Recall = &statev1.Recall{Entries: bytes.Clone(state.Recall.Entries)}
	}
	return c
}

// cloneDeadlines returns a deep copy of a list of deadlines. The copies share one allocation.
func cloneDeadlines(all []*statev1.RuleDeadline) []*statev1.RuleDeadline {
	if len(all) == 0 {
		return nil
	}
	list, room := make([]*statev1.RuleDeadline, len(all)), make([]statev1.RuleDeadline, len(all))
	for i, d := range all {
		room[i] = statev1.RuleDeadline{
			Rule: d.Rule, Key: d.Key, Seq: d.Seq, Action: d.Action, Within: d.Within, Due: d.Due, EventDue: d.EventDue, Overdue: d.Overdue,
			ReportedBy: d.ReportedBy, Unreported: d.Unreported, Happened: d.Happened, Earlier: cloneAll(d.Earlier), CountsFrom: d.CountsFrom,
			InGap: d.InGap, Repeats: d.Repeats, Unordered: d.Unordered,
		}
		list[i] = &room[i]
	}
	return list
}

func cloneAll[M proto.Message](all []M) (list []M) {
	for _, m := range all {
		list = append(list, proto.CloneOf(m))
	}
	return list
}

// Fingerprint hashes the parts of a rule state that the results of further steps depend on, so that a search can tell when two orders of
// steps lead to the same state. The order of the deadlines does not affect the hash.
func Fingerprint(state *statev1.RuleState) uint64 {
	if state == nil {
		return 0
	}
	var deadlines uint64
	for _, d := range state.Deadlines {
		deadlines += fingerprintOfDeadline(d)
	}
	b := appendNumbers(make([]byte, 0, 64), xxhash.Sum64(state.Totals), xxhash.Sum64(state.Recall.GetEntries()), deadlines, state.Incomplete, state.Full)
	if state.Partial != nil || len(state.Doubts) > 0 {
		rare, _ := proto.MarshalOptions{Deterministic: true}.Marshal(&statev1.RuleState{Partial: state.Partial, Doubts: state.Doubts}) // cannot fail
		b = append(b, rare...)
	}
	return xxhash.Sum64(b)
}

func fingerprintOfDeadline(d *statev1.RuleDeadline) uint64 {
	b := appendNumbers(make([]byte, 0, 64), uint64(d.Rule), xxhash.Sum64String(d.Key), d.Seq, uint64(d.Due), uint64(d.EventDue))
	if d.Overdue {
		b = append(b, 1)
	}
	return xxhash.Sum64(b)
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

// Weight returns the extra cost of checking a step against a large rule state, in units of one ordinary step. It is 0 for a small state.
func Weight(state *statev1.RuleState) int {
	const deadlinesPerStep, bytesPerStep = 16, 1024
	return len(state.GetDeadlines())/deadlinesPerStep + (len(state.GetTotals())+len(state.GetRecall().GetEntries()))/bytesPerStep
}
