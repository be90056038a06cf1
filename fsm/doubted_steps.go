package fsm

import (
	"math"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// doubtEntry returns the entry for the missing steps of an instance which says that some stored steps prove nothing (missingstep.Doubts).
// It concerns the steps after the first of them. seqs has their sequence numbers, and must not be empty.
func doubtEntry(in *judge.Instance, reason string, seqs []uint64) *statev1.MissingStep {
	var steps []*typesv1.UndoneStep
	first, last := int64(math.MaxInt64), int64(0)
	for _, seq := range seqs {
		at := in.History.At(seq).TimelineStep(seq, 0).NotAfter
		first, last = min(first, at), max(last, at)
		steps = append(steps, &typesv1.UndoneStep{Seq: seq, Action: missingstep.NoStep})
	}
	return &statev1.MissingStep{
		Reason: reason, Actions: []string{missingstep.NoStep}, From: first - 1, Until: first - 1, Seq: seqs[0],
		Undone: &statev1.Undone{Since: first, Commit: &typesv1.LostCommit{Time: timestamppb.New(time.Unix(0, last)), Steps: steps}},
	}
}

// addDoubt adds a doubtEntry to the live instance of rec, and makes possible deviations of the faults that depend on its steps.
func (m missingStepRecorder) addDoubt(rec *judge.InstanceRecord, entry *statev1.MissingStep) {
	in, version := rec.Live, m.judge.Spec(rec.Live.Spec)
	in.Missing = in.Missing.With(entry)
	x := judge.FaultExcuser{Judge: m.judge, Version: version, Key: rec.Key, In: in}
	x.WithdrawSteps(rec, entry)
	x.WithdrawDeadlines(rec)
	m.mergeIfTooMany(version, in)
	m.shard.storeRecord(rec)
}
