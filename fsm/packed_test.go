package fsm

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestPacked: a record that was packed and unpacked has the same records in a snapshot, whatever its values are.
func TestPacked(t *testing.T) {
	names := rapid.SampledFrom([]string{"", "new", "paid", "a name with ä", machinetest.RequestID(base, 1), "0190A6B2-0000-7000-8000-000000000001", "0190a6b2-0000-7000-8000-00000000000g"})
	const most = 70 // more than a chunk
	number, time := rapid.Uint64(), rapid.Int64()
	verdict := rapid.Map(rapid.Int32(), func(n int32) typesv1.Verdict { return typesv1.Verdict(n) })
	rapid.Check(t, func(rt *rapid.T) {
		r := &judge.InstanceRecord{Key: key1, Incarnation: number.Draw(rt, "incarnation"), Spec: orderKey, DeletedAt: time.Draw(rt, "deleted")}
		if rapid.IntRange(0, 3).Draw(rt, "live") > 0 {
			r.Live = &judge.Instance{
				Incarnation: r.Incarnation, Spec: r.Spec, CreatedAt: time.Draw(rt, "created"), State: names.Draw(rt, "state"), OffModel: rapid.Bool().Draw(rt, "off"),
				TimedOut: number.Draw(rt, "timed out"), Awaiting: rapid.Uint32().Draw(rt, "awaiting"), InitRequest: names.Draw(rt, "request"), InitHash: number.Draw(rt, "hash"),
				History: judge.StepHistory{First: rapid.Uint64Range(1, 1<<60).Draw(rt, "first")},
			}
			for range rapid.IntRange(0, 2).Draw(rt, "meta") {
				r.Live.Meta = rules.Data(rules.AppendField([]byte(r.Live.Meta), names.Draw(rt, "key"), names.Draw(rt, "value")))
			}
			for range rapid.IntRange(0, most).Draw(rt, "steps") {
				r.Live.History.Append(judge.Step{
					T:    &model.Transition{From: names.Draw(rt, "from"), Action: names.Draw(rt, "action"), To: names.Draw(rt, "to")},
					Time: time.Draw(rt, "time"), StepInput: judge.StepInput{EventTime: time.Draw(rt, "event")}, Verdict: verdict.Draw(rt, "verdict"),
					TimedOut: rapid.Bool().Draw(rt, "timed out"), Origin: drawOrigin(rt, &r.Live.History),
					Judgement:     rapid.SampledFrom([]*typesv1.Judgement{nil, {}, {Reason: "A"}, {Reason: "A"}, {Explanation: "Because."}}).Draw(rt, "judgement"),
					OrderEvidence: drawEvidence(rt), RankOffset: rapid.SampledFrom([]int16{0, 0, -3, judge.MaxShift}).Draw(rt, "shift"), Kind: judge.StepKind(rapid.IntRange(0, int(judge.StepSetAside)).Draw(rt, "kind")),
				}, most)
			}
			r.Live.OrderState = rapid.SampledFrom([]judge.OrderState{{}, {OrderUnknown: true}, {Saved: []*statev1.SavedState{{Seq: 3, State: "paid"}}}}).Draw(rt, "ordering")
			r.Live.Worst = names.Draw(rt, "worst")
			if rapid.Bool().Draw(rt, "followed") {
				r.Live.Run = &judge.RunState{At: model.Frontier{Strict: []uint32{1}, Weak: []uint32{1, 4}}, Anywhere: rapid.Bool().Draw(rt, "anywhere"), From: r.Live.History.First}
				for range rapid.IntRange(0, 2).Draw(rt, "violations") {
					r.Live.Run.Violations = append(r.Live.Run.Violations, &judge.RunViolation{Record: &statev1.RunViolationRecord{Action: names.Draw(rt, "action")}})
				}
			}
			r.Live.Seq = r.Live.History.First + uint64(r.Live.History.Len()) - 1
		}
		r.Window.EvictedThrough = time.Draw(rt, "evicted")
		for range rapid.IntRange(0, most).Draw(rt, "requests") {
			e := requests.Request{Kind: requests.Kind(rapid.IntRange(0, recordstore.PackedKind+1).Draw(rt, "kind")), Seq: number.Draw(rt, "seq")}
			if r.Live != nil && rapid.Bool().Draw(rt, "of a step") {
				e, _ = recordstore.RequestFromHistory(r.Live, requests.Step+requests.Kind(rapid.IntRange(-1, 0).Draw(rt, "kind")), r.Live.Seq)
			} else {
				e.At, e.Incarnation, e.From, e.Verdict = time.Draw(rt, "at"), number.Draw(rt, "ref"), names.Draw(rt, "from"), verdict.Draw(rt, "verdict")
			}
			e.ID, e.Hash, e.Index = names.Draw(rt, "id"), number.Draw(rt, "hash"), number.Draw(rt, "index")
			r.Window.Push(e)
		}
		for range rapid.IntRange(0, 2).Draw(rt, "lost") {
			r.Lost = append(r.Lost, &statev1.LostStepRecord{RequestId: names.Draw(rt, "id")})
		}
		if rapid.Bool().Draw(rt, "fast clocks") {
			r.Window.SetAhead([]requests.Ahead{{Time: time.Draw(rt, "ahead"), Hash: number.Draw(rt, "hash")}})
		}
		p := recordstore.RecordCodec{Names: rapid.SampledFrom([]*recordstore.SharedNames{nil, {}}).Draw(rt, "names")}
		packed, cut := p.Pack(r), &recordstore.CachedSegments{Unwritten: map[recordstore.SegmentID]string{}}
		if length := rapid.IntRange(0, 5).Draw(rt, "length of pieces"); length > 0 && r.Live != nil {
			packed, _ = p.Cut(r, recordstore.SegmentBounds{Length: length, Kept: 1}, cut.Unwritten)
		}
		reader := func() recordstore.SegmentReader { return recordstore.SegmentReader{Cached: cut} }
		again, err := p.Unpack(r.Key, packed, reader)
		if err != nil {
			rt.Fatal(err)
		}
		if got, want := recordBytes(t, again), recordBytes(t, r); !bytes.Equal(got, want) {
			rt.Fatalf("got  %x\nwant %x", got, want)
		}
		if in := r.Live; in != nil {
			if state, created, updated := recordstore.PeekInstance(packed); state != in.State || created != in.CreatedAt || updated != in.UpdatedAt() {
				rt.Fatalf("a search sees %q, %d, %d of %+v", state, created, updated, in)
			}
		}
		if _, err := p.Unpack(r.Key, packed[:rapid.IntRange(0, 10).Draw(rt, "cut")], reader); err == nil {
			rt.Fatal("the beginning of a record was taken for a record")
		}
		// A wrong byte gives another record or an error. A panic would pass for a bug, and nobody would rebuild the replica.
		for range 20 {
			damaged := []byte(packed)
			damaged[rapid.IntRange(0, len(packed)-1).Draw(rt, "place")] = rapid.Byte().Draw(rt, "byte")
			if _, err := p.Unpack(r.Key, string(damaged), reader); err != nil && !errors.Is(err, recordstore.ErrMalformed) {
				rt.Fatal(err)
			}
		}
	})
}

// drawOrigin returns no origin, one that the history has dropped, or one that it has.
func drawOrigin(rt *rapid.T, h *judge.StepHistory) *typesv1.Origin {
	n := rapid.IntRange(-1, h.Len()).Draw(rt, "origin")
	if n < 0 {
		return nil
	}
	o := &typesv1.Origin{Seq: h.First + uint64(n) - 1, Transition: machine.TransitionProto(payStep), Deviates: rapid.Bool().Draw(rt, "deviates")}
	if h.Has(o.Seq) {
		o.Transition = machine.TransitionProto(*h.At(o.Seq).T)
	}
	return o
}

func recordBytes(t testing.TB, r *judge.InstanceRecord) []byte {
	var b bytes.Buffer
	if err := writeInstanceRecords(r, func(rec *statev1.Record) error {
		_, err := b.Write(machinetest.Marshal(t, rec))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// How many records stay open follows from the memory. Those in use stay open, and a packed one opens for its next step.
func TestOpenRecordsFollowFromMemoryAndUse(t *testing.T) {
	const instances = 3000
	first, busy := Key{Namespace: "default", ID: "k1"}, Key{Namespace: "default", ID: "k0"}
	for _, c := range []struct {
		cache       int64
		least, most int
	}{{32 << 20, instances, instances}, {2 << 20, 1000, 1300}, {1 << 20, 500, 650}} { // up to half of the cache, at 800 bytes each
		l, s := newOrders(t, sealed, model.Init("new"), payStep)
		s.SetCacheBytes(c.cache)
		for n := range instances {
			l.Do(initCommand(Key{Namespace: "default", ID: machinetest.Numbered("k", n)}, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.Numbered("r", n)}))
			l.Do(initCommand(busy, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "r0"}))
			if cached := s.records.Cache[busy]; cached.Open == nil {
				t.Fatalf("cache of %d: the busy record is packed after %d others", c.cache, n)
			}
		}
		if n := openRecords(s); n < c.least || n > c.most {
			t.Errorf("cache of %d: %d records are open, want %d to %d", c.cache, n, c.least, c.most)
		}
		res := l.Do(stepCommand(first, "pay", "paid", &statev1.Step{RequestId: "pay"})).(*StepResult)
		if v, _ := s.Instance(first); res.Ref.Seq != 2 || v.State != "paid" {
			t.Errorf("got %+v, %+v", res, v)
		}
		l.Refused(typesv1.Reason_REASON_REQUEST_ID_REUSED, stepCommand(first, "pay", "paid", &statev1.Step{RequestId: "r1"}))
	}
}

// An instance that reaches a final state leaves the cache with the next write, unless it goes on taking steps there.
func TestFinishedInstancesLeaveFirst(t *testing.T) {
	l, s := newOrders(t, learning)
	running, finished, busy := Key{Namespace: "default", ID: "running"}, Key{Namespace: "default", ID: "finished"}, Key{Namespace: "default", ID: "busy"}
	for _, key := range []Key{running, finished, busy} {
		l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
		l.Do(stepCommand(key, "pay", "paid", &statev1.Step{}))
	}
	for _, key := range []Key{finished, busy, busy} {
		l.Do(stepCommand(key, "ship", "shipped", &statev1.Step{}))
	}
	if err := s.records.Flush(); err != nil {
		t.Fatal(err)
	}
	if cache := s.records.Cache; cache[finished] != nil || cache[running].Open == nil || cache[busy].Open == nil {
		t.Errorf("finished %+v, running %+v, busy %+v", cache[finished], cache[running], cache[busy])
	}
	if v, _ := s.Instance(finished); v.State != "shipped" || v.Seq != 3 {
		t.Errorf("got %+v", v)
	}
}

// Busy instances with long histories that do not all fit stay open in part, and give way when others become busy.
func TestSomeLongRecordsStayOpen(t *testing.T) {
	l, s := newOrders(t, learning)
	s.records.Limits.Segments.Whole = math.MaxInt // as during an upgrade
	round := func(from, to int) {
		for i := from; i < to; i++ {
			l.Do(stepCommand(Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, "tick", "new", &statev1.Step{}))
		}
	}
	for i := range 20 {
		key := Key{Namespace: "default", ID: machinetest.Numbered("k", i)}
		l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
		l.Entry(slices.Repeat([]*statev1.Command{stepCommand(key, "tick", "new", &statev1.Step{})}, 200)...)
	}
	s.SetCacheBytes(int64(s.records.OpenSize) / 2) // five stay open
	for _, from := range []int{0, 10} {
		l.Now = l.Now.Add(time.Minute)
		round(from, from+10)
		stay := 0
		for i := from; i < from+10; i++ {
			if c := s.records.Cache[Key{Namespace: "default", ID: machinetest.Numbered("k", i)}]; c != nil && c.Open != nil {
				stay++
			}
			round(i, i+1)
		}
		if stay < 3 || openRecords(s) > 5 {
			t.Errorf("%d of the steps from %d on found their record open, and %d are", stay, from, openRecords(s))
		}
	}
}

func openRecords(s *Shard) (n int) {
	for _, c := range s.records.Cache {
		if c.Open != nil {
			n++
		}
	}
	return n
}

func drawEvidence(rt *rapid.T) judge.OrderEvidence {
	if rapid.Bool().Draw(rt, "without evidence") {
		return judge.OrderEvidence{}
	}
	return judge.OrderEvidence{
		Flags: judge.OrderFlags(rapid.Uint16().Draw(rt, "flags")), Source: rapid.SampledFrom([]uint32{0, 1, 1 << 31}).Draw(rt, "source"),
		Database: rapid.SampledFrom([]uint16{0, 1 << 15}).Draw(rt, "database"),
		Extra:    rapid.SampledFrom([]*statev1.RareEvidence{nil, {}, {Causes: []uint64{1, 4}}}).Draw(rt, "rare"),
	}
}
