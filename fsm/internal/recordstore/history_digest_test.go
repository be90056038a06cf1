package recordstore

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// drawExtraStep returns a step that stays in a state. It may have one thing that a search looks for.
func drawExtraStep(rt *rapid.T, state string, now int64) judge.Step {
	st := judge.Step{T: &model.Transition{From: state, Action: "put", To: state}, Time: now, Verdict: typesv1.Verdict_VERDICT_OK}
	st.EventTime, st.Flags = now-int64(5*time.Second), judge.Movable
	switch rapid.IntRange(0, 30).Draw(rt, "rarity") {
	case 10:
		st.Kind = judge.StepResynced
	case 11:
		st.Kind = judge.StepSetAside
	case 12:
		st.TimedOut = true
	case 13:
		st.Flags = 0
	case 14:
		st.EventTime += int64(time.Hour)
	case 15:
		st.Extra = &statev1.RareEvidence{DoubtMillis: 4000}
	case 16:
		st.Extra = &statev1.RareEvidence{CommitTime: now}
	case 17:
		st.Extra = &statev1.RareEvidence{RowTime: now}
	case 18:
		st.T.To = state + "'"
	}
	return st
}

// Whenever a record is cut, and whichever of its steps change afterwards, no search skips a step that it looks for.
func TestADigestHidesNoStep(t *testing.T) {
	skipped, stays := 0, 0
	rapid.Check(t, func(rt *rapid.T) {
		r, in := judge.NewInstance()
		in.History.First = 1
		store, now := &CachedSegments{Unwritten: map[SegmentID]string{}}, machinetest.Base.UnixNano()
		for range 80 {
			now += int64(time.Second)
			st := drawExtraStep(rt, in.State, now)
			if seq := in.Seq - rapid.Uint64Range(0, 200).Draw(rt, "changed") - 1; in.History.Has(seq) && seq%3 == 0 {
				in.History.Set(seq, st)
			} else {
				in.History.Append(st, 30)
				in.Seq, in.State = in.Seq+1, st.T.To
			}
			if rapid.Bool().Draw(rt, "cut") {
				head, _ := new(RecordCodec).Cut(r, SegmentSizeLimits{MaxUncut: 2, Length: 2, MinInHead: 1}, store.Unwritten)
				r, _ = new(RecordCodec).Unpack(r.Key, head, func() SegmentReader { return SegmentReader{Cached: store} })
				in = r.Live
			}
			h, n := &in.History, rapid.IntRange(1, 20).Draw(rt, "reach")
			since := now - rapid.Int64Range(0, 10).Draw(rt, "since")*int64(time.Second)
			for seq := h.FirstOfLast(n); seq <= in.Seq; seq++ {
				st := h.At(seq)
				for name, hidden := range map[string]bool{
					"gap":   seq > h.LastWith(judge.PropertyGap) && st.Kind == judge.StepResynced,
					"fault": seq < h.ScanStartFor(judge.PropertyFault, n) && st.TimedOut,
					"fixed": seq < h.ScanStartFor(judge.PropertyUnmovable, n) && !st.HasFlag(judge.Movable),
					"time":  seq < h.ScanStartSince(since, n) && max(st.Happened()+st.ClockUncertainty(), st.Extra.GetRowTime()) >= since,
				} {
					if hidden {
						rt.Fatalf("the digest hides the %s of step %d", name, seq)
					}
				}
			}
			skipped += int(h.ScanStartSince(since, n) - h.FirstOfLast(n))
			if !in.HasSurelyStayed(n) {
				continue
			}
			stays++
			for _, seq := range h.UpTo(in.Latest(), n) {
				if h.At(seq).T.From != in.State {
					rt.Fatalf("the digest hides that step %d has begun elsewhere", seq)
				}
			}
		}
	})
	if skipped == 0 || stays == 0 {
		t.Errorf("the digests have spared %d steps, and proved %d stays", skipped, stays)
	}
}
