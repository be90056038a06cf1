package fsm

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// drawExtraStep returns a step that stays in a state. It may have one thing that a search looks for.
func drawExtraStep(rt *rapid.T, state string, now int64) step {
	st := step{t: &model.Transition{From: state, Action: "put", To: state}, time: now, verdict: typesv1.Verdict_VERDICT_OK}
	st.eventTime, st.flags = now-int64(5*time.Second), movable
	switch rapid.IntRange(0, 30).Draw(rt, "rarity") {
	case 10:
		st.kind = stepResynced
	case 11:
		st.kind = stepSetAside
	case 12:
		st.timedOut = true
	case 13:
		st.flags = 0
	case 14:
		st.eventTime += int64(time.Hour)
	case 15:
		st.extra = &statev1.RareEvidence{DoubtMillis: 4000}
	case 16:
		st.extra = &statev1.RareEvidence{CommitTime: now}
	case 17:
		st.extra = &statev1.RareEvidence{RowTime: now}
	case 18:
		st.t.To = state + "'"
	}
	return st
}

// Whenever a record is cut, and whichever of its steps change afterwards, no search skips a step that it looks for.
func TestADigestHidesNoStep(t *testing.T) {
	skipped, stays := 0, 0
	rapid.Check(t, func(rt *rapid.T) {
		r, in := newInstance()
		in.history.first = 1
		store, now := &cachedSegments{unwritten: map[segmentID]string{}}, base.UnixNano()
		for range 80 {
			now += int64(time.Second)
			st := drawExtraStep(rt, in.state, now)
			if seq := in.seq - rapid.Uint64Range(0, 200).Draw(rt, "changed") - 1; in.history.has(seq) && seq%3 == 0 {
				in.history.set(seq, st)
			} else {
				in.history.append(st, 30)
				in.seq, in.state = in.seq+1, st.t.To
			}
			if rapid.Bool().Draw(rt, "cut") {
				head, _ := new(recordCodec).cut(r, tinyBounds.segments, store.unwritten)
				r, _ = new(recordCodec).unpack(r.key, head, func() segmentReader { return segmentReader{cached: store} })
				in = r.live
			}
			h, n := &in.history, rapid.IntRange(1, 20).Draw(rt, "reach")
			since := now - rapid.Int64Range(0, 10).Draw(rt, "since")*int64(time.Second)
			for seq := h.firstWithin(n); seq <= in.seq; seq++ {
				st := h.at(seq)
				for name, hidden := range map[string]bool{
					"gap":   seq > h.lastWith(featureGap) && st.kind == stepResynced,
					"fault": seq < h.firstWith(featureFault, n) && st.timedOut,
					"fixed": seq < h.firstWith(featureFixed, n) && !st.hasFlag(movable),
					"time":  seq < h.firstSince(since, n) && max(st.happened()+st.clockUncertainty(), st.extra.GetRowTime()) >= since,
				} {
					if hidden {
						rt.Fatalf("the digest hides the %s of step %d", name, seq)
					}
				}
			}
			skipped += int(h.firstSince(since, n) - h.firstWithin(n))
			if !in.hasSurelyStayed(n) {
				continue
			}
			stays++
			for _, seq := range h.upTo(in.latest(), n) {
				if h.at(seq).t.From != in.state {
					rt.Fatalf("the digest hides that step %d has begun elsewhere", seq)
				}
			}
		}
	})
	if skipped == 0 || stays == 0 {
		t.Errorf("the digests have spared %d steps, and proved %d stays", skipped, stays)
	}
}
