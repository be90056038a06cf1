package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"
	"weak"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/allocated"
	"github.com/spexio/spex/internal/testkit/filled"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The tombstone of an instance must not keep its memory.
func TestATombstoneFreesItsInstance(t *testing.T) {
	key := machine.Key{Namespace: "default", ID: "a"}
	for name, end := range map[string]func(*tills){
		"deleted":   func(w *tills) { w.Do(deleteCommand(key, &statev1.DeleteInstance{RequestId: "delete"})) },
		"forgotten": func(w *tills) { w.Do(seen("a", "", &statev1.Observation{Mode: statev1.Observation_MODE_FORGET})) },
		"pruned":    func(w *tills) { w.wait(2 * time.Hour) },
	} {
		for _, packed := range []bool{false, true} {
			w := newTills(t, byName+"prune_timeout: 1h\nprunable_states: all\n")
			w.Do(initCommand(key, &statev1.InitInstance{Spec: "till", SpecVersion: 1, RequestId: "begin", Meta: map[string]string{"note": strings.Repeat("x", 4000)}}))
			if packed {
				w.reload()
			}
			note := weak.Make(unsafe.StringData(w.s.loadRecord(key).Live.Meta.Map()["note"]))
			end(w)
			runtime.GC()
			if rec := w.s.loadRecord(key); rec == nil || rec.Live != nil || note.Value() != nil {
				t.Errorf("%s, packed %t: the record is %+v, and the metadata is at %p", name, packed, rec, note.Value())
			}
		}
	}
}

// After a checkpoint an open record has its metadata twice, and both count.
func TestLargeMetadataStaysWithinTheCache(t *testing.T) {
	const limit, note = 100_000, 8000
	w := newTills(t, byName)
	w.s.SetCacheBytes(limit)
	for i := range 60 {
		meta := map[string]string{"note": strings.Repeat("x", note)}
		w.Do(initCommand(machine.Key{Namespace: "default", ID: strings.Repeat("a", i+1)}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, Meta: meta}))
	}
	held := 0
	for _, c := range w.s.records.Entries {
		if held += len(c.Packed); c.Open != nil {
			held += note
		}
	}
	if held == 0 || held > limit {
		t.Errorf("the cache holds %d bytes of metadata, and its limit is %d", held, limit)
	}
}

// A position changes in place, but not in a view that a reader has taken before.
func TestAViewKeepsItsPosition(t *testing.T) {
	key, w := machine.Key{Namespace: "default", ID: "a"}, newTills(t, byName)
	w.Do(initCommand(key, &statev1.InitInstance{Spec: "till", SpecVersion: 1}))
	var views []*InstanceView
	for major := range uint64(3) {
		w.Do(seen("a", "", &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN, Position: &typesv1.Position{Source: "s", Major: major + 1}}))
		v, _ := w.s.Instance(key)
		views = append(views, v)
	}
	for i := range views {
		if got := views[i].Positions(); len(got) != 1 || got[0].GetMajor() != uint64(i+1) {
			t.Errorf("view %d has %v", i, got)
		}
	}
}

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
					Time: time.Draw(rt, "time"), StepPayload: judge.StepPayload{EventTime: time.Draw(rt, "event")}, Verdict: verdict.Draw(rt, "verdict"),
					TimedOut: rapid.Bool().Draw(rt, "timed out"), Origin: drawOrigin(rt, &r.Live.History),
					Judgement:     rapid.SampledFrom([]*typesv1.Judgement{nil, {}, {Reason: "A"}, {Reason: "A"}, {Explanation: "Because."}}).Draw(rt, "judgement"),
					OrderEvidence: drawEvidence(rt), RankOffset: rapid.SampledFrom([]int16{0, 0, -3, judge.MaxRankOffset}).Draw(rt, "shift"), Kind: judge.StepKind(rapid.IntRange(0, int(judge.StepSetAside)).Draw(rt, "kind")),
				}, most)
			}
			r.Live.StepReorderingState = rapid.SampledFrom([]judge.StepReorderingState{{}, {OrderUnknown: true}, {Saved: []*statev1.SavedState{{Seq: 3, State: "paid"}}}}).Draw(rt, "ordering")
			r.Live.Worst = names.Draw(rt, "worst")
			if rapid.Bool().Draw(rt, "followed") {
				r.Live.Run = &judge.RunState{Frontier: model.Frontier{Strict: []uint32{1}, Weak: []uint32{1, 4}}, Anywhere: rapid.Bool().Draw(rt, "anywhere"), FromRank: r.Live.History.First}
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
		p := recordstore.RecordCodec{Names: rapid.SampledFrom([]*recordstore.NameInterner{nil, {}}).Draw(rt, "names")}
		packed, cut := p.Pack(r), &recordstore.CachedSegments{Unwritten: map[recordstore.SegmentID]string{}}
		if length := rapid.IntRange(0, 5).Draw(rt, "length of pieces"); length > 0 && r.Live != nil {
			packed, _ = p.Cut(r, recordstore.SegmentSizeLimits{Length: length, MinInHead: 1}, cut.Unwritten)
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
	first, busy := machine.Key{Namespace: "default", ID: "k1"}, machine.Key{Namespace: "default", ID: "k0"}
	for _, c := range []struct {
		cache       int64
		least, most int
	}{{32 << 20, instances, instances}, {2 << 20, 1000, 1300}, {1 << 20, 500, 650}} { // up to half of the cache, at 800 bytes each
		l, s := newOrders(t, sealed, model.Init("new"), payStep)
		s.SetCacheBytes(c.cache)
		for n := range instances {
			l.Do(initCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", n)}, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.Numbered("r", n)}))
			l.Do(initCommand(busy, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "r0"}))
			if cached := s.records.Entries[busy]; cached.Open == nil {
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
	running, finished, busy := machine.Key{Namespace: "default", ID: "running"}, machine.Key{Namespace: "default", ID: "finished"}, machine.Key{Namespace: "default", ID: "busy"}
	for _, key := range []machine.Key{running, finished, busy} {
		l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
		l.Do(stepCommand(key, "pay", "paid", &statev1.Step{}))
	}
	for _, key := range []machine.Key{finished, busy, busy} {
		l.Do(stepCommand(key, "ship", "shipped", &statev1.Step{}))
	}
	if err := s.records.Flush(); err != nil {
		t.Fatal(err)
	}
	if cache := s.records.Entries; cache[finished] != nil || cache[running].Open == nil || cache[busy].Open == nil {
		t.Errorf("finished %+v, running %+v, busy %+v", cache[finished], cache[running], cache[busy])
	}
	if v, _ := s.Instance(finished); v.State != "shipped" || v.Seq != 3 {
		t.Errorf("got %+v", v)
	}
}

// Busy instances with long histories that do not all fit stay open in part, and give way when others become busy.
func TestSomeLongRecordsStayOpen(t *testing.T) {
	l, s := newOrders(t, learning)
	s.records.Limits.Segments.MaxUncut = math.MaxInt // as during an upgrade
	round := func(from, to int) {
		for i := from; i < to; i++ {
			l.Do(stepCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, "tick", "new", &statev1.Step{}))
		}
	}
	for i := range 20 {
		key := machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}
		l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
		l.Entry(slices.Repeat([]*statev1.Command{stepCommand(key, "tick", "new", &statev1.Step{})}, 200)...)
	}
	s.SetCacheBytes(int64(s.records.OpenSize) / 2) // five stay open
	for _, from := range []int{0, 10} {
		l.Now = l.Now.Add(time.Minute)
		round(from, from+10)
		stay := 0
		for i := from; i < from+10; i++ {
			if c := s.records.Entries[machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}]; c != nil && c.Open != nil {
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
	for _, c := range s.records.Entries {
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
		Flags: judge.OrderEvidenceFlags(rapid.Uint16().Draw(rt, "flags")), Source: rapid.SampledFrom([]uint32{0, 1, 1 << 31}).Draw(rt, "source"),
		Database: rapid.SampledFrom([]uint16{0, 1 << 15}).Draw(rt, "database"),
		Extra:    rapid.SampledFrom([]*statev1.RareEvidence{nil, {}, {Causes: []uint64{1, 4}}}).Draw(rt, "rare"),
	}
}

func TestEveryFieldOfAStepIsPackedAndRestored(t *testing.T) {
	want := filled.All(&statev1.StepRecord{})
	r, in := judge.NewInstance()
	in.History.First = 10
	in.History.Append(restoreStep(want, new(machine.TransitionOf(want.Transition))), 1)
	var p recordstore.RecordCodec
	again, err := p.Unpack(r.Key, p.Pack(r), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := again.Live.History.At(10).Record(); !proto.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

// longRecordBytes is more than the memory of one record from beginLong, and less than that of two.
const longRecordBytes = 128 << 10

// borrower returns a shard during an upgrade, whose cache has room for no long record.
func borrower(t *testing.T, from *kv.Reserve) (*log, *Shard) {
	l, s := newOldOrders(t, learning)
	l.Level = feature.Pieces - 1
	s.UseLoan(from.Open())
	s.SetCacheBytes(8 << 10)
	return l, s
}

func tick(key machine.Key) *statev1.Command { return stepCommand(key, "tick", "new", &statev1.Step{}) }

func beginLong(l *log, key machine.Key) {
	l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Entry(slices.Repeat([]*statev1.Command{tick(key)}, 999)...)
}

func isOpen(s *Shard, key machine.Key) bool {
	c := s.records.Entries[key]
	return c != nil && c.Open != nil
}

func TestALongRecordStaysOpenAndChangesNoResult(t *testing.T) {
	key := machine.Key{Namespace: "default", ID: "long"}
	var dumps [][]byte
	for _, memory := range []int{0, longRecordBytes} {
		l, s := borrower(t, kv.NewReserve(memory, func() {}))
		beginLong(l, key)
		writes := s.records.Writes
		for range 20 {
			l.Do(tick(key))
		}
		if written := s.records.Writes - writes; isOpen(s, key) != (memory > 0) || (written == 0) != (memory > 0) {
			t.Errorf("with a reserve of %d: open %t, written %d times", memory, isOpen(s, key), written)
		}
		if err := s.records.Flush(); err != nil {
			t.Fatal(err)
		}
		l.Do(tick(key))
		dumps = append(dumps, machinetest.Dump(t, s))
	}
	if !bytes.Equal(dumps[0], dumps[1]) {
		t.Error("the loan has changed the state")
	}
}

func TestBorrowedMemoryGoesToTheShardThatUsesIt(t *testing.T) {
	key, recalls := machine.Key{Namespace: "default", ID: "long"}, 0
	shared := kv.NewReserve(longRecordBytes, func() { recalls++ })
	firstLog, first := borrower(t, shared)
	secondLog, second := borrower(t, shared)
	beginLong(firstLog, key)
	beginLong(secondLog, key)
	first.SetCacheBytes(8 << 10) // as its owner does after a recall
	if !isOpen(first, key) || isOpen(second, key) || recalls != 1 {
		t.Fatalf("both are busy: open %t and %t, %d recalls", isOpen(first, key), isOpen(second, key), recalls)
	}
	secondLog.Now = secondLog.Now.Add(time.Minute)
	secondLog.Do(tick(key))
	first.SetCacheBytes(8 << 10)
	secondLog.Do(tick(key))
	if isOpen(first, key) || !isOpen(second, key) || recalls != 2 {
		t.Fatalf("the first is idle: open %t and %t, %d recalls", isOpen(first, key), isOpen(second, key), recalls)
	}
	if v, _ := first.Instance(key); v.Seq != 1000 {
		t.Errorf("the idle instance is at step %d", v.Seq)
	}
}

func TestBorrowedMemoryComesBack(t *testing.T) {
	key := machine.Key{Namespace: "default", ID: "long"}
	for name, end := range map[string]func(*log, *Shard){
		"the instance is deleted": func(l *log, _ *Shard) {
			l.Do(&statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{Key: key.Proto()}}})
		},
		"a snapshot replaces the state": func(_ *log, s *Shard) {
			if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
				t.Fatal(err)
			}
		},
		"the upgrade is finished": func(l *log, _ *Shard) {
			l.Level = feature.Pieces
			l.Entry()
		},
		"the shard is closed": func(_ *log, s *Shard) { s.records.Borrowing.Loan.End() },
	} {
		shared := kv.NewReserve(longRecordBytes, func() {})
		other := shared.Open()
		l, s := borrower(t, shared)
		beginLong(l, key)
		if other.Resize(longRecordBytes, 0) {
			t.Fatal("the shard has borrowed nothing")
		}
		end(l, s)
		if !other.Resize(longRecordBytes, 0) {
			t.Errorf("%s, and the reserve lacks memory", name)
		}
	}
}

func TestALongRecordIsCopiedOnceOnItsWayToTheStore(t *testing.T) {
	key := machine.Key{Namespace: "default", ID: "long"}
	l, s := borrower(t, kv.NewReserve(16<<20, func() {}))
	beginLong(l, key)
	data := string(rules.AppendField(nil, "note", strings.Repeat("x", 500)))
	l.Entry(slices.Repeat([]*statev1.Command{stepCommand(key, "tick", "new", &statev1.Step{Data: data})}, 999)...)
	var w *recordstore.WriteBack
	used := allocated.By(func() {
		w = s.records.Freeze()
		w.Prepare()
	})
	long := slices.MaxFunc(w.Batch.Pairs, func(a, b kv.Pair) int { return len(a.Value) - len(b.Value) })
	if len(long.Value) < 999*len(data) || long.Rest != "" {
		t.Fatalf("the store must join a value of %d bytes with a rest of %d", len(long.Value), len(long.Rest))
	}
	if used > len(long.Value)*3/2 {
		t.Errorf("a value of %d bytes has allocated %d", len(long.Value), used)
	}
}

// segmentCounter is a store that counts the traffic of heads and pieces.
type segmentCounter struct {
	*kv.Memory
	segmentsRead, headBytes int
	// removed counts the pieces whose earlier values an erasure will clear from the files.
	removed int
	// written counts the writes of each piece.
	written map[string]int
}

func (c *segmentCounter) Get(keys [][]byte, found func(int, []byte)) error {
	for _, key := range keys {
		if key[0] == recordstore.SegmentKind {
			c.segmentsRead++
		}
	}
	return c.Memory.Get(keys, found)
}

func (c *segmentCounter) Write(b kv.Batch) error {
	for _, p := range b.Pairs {
		if p.Key[0] == recordstore.SegmentKind && (p.Removed || p.Value == nil) {
			c.removed++
		}
		switch {
		case p.Key[0] == recordstore.RecordKind:
			c.headBytes = len(p.Rest)
		case p.Key[0] == recordstore.SegmentKind && p.Value != nil:
			c.written[string(p.Key)]++
		}
	}
	return c.Memory.Write(b)
}

// account is a long instance in a shard without a cache.
type account struct {
	*rental
	store *segmentCounter
	turns int
}

// A turn is a script for rental.play. # stands for its number, and @ for its time.
const deposit = "put id=r# t=@ data=n:1,b:#"

func newAccount(t *testing.T, level uint32) *account {
	a := &account{store: &segmentCounter{Memory: kv.NewMemory(), written: map[string]int{}}}
	a.rental = &rental{T: t, shard: mustOpen(t, a.store, 0), level: level, now: base.Add(10 * time.Minute)}
	a.apply(installFileAs(t, "account", rentalSpec))
	a.play("begin; open t=2s data=b:0")
	return a
}

func (a *account) turn(script string) {
	a.turns++
	a.now = a.now.Add(30 * time.Second)
	a.lines = nil
	a.play(strings.NewReplacer("#", fmt.Sprint(a.turns), "@", a.now.Sub(base).String()).Replace(script))
}

// grow takes turns in memory, and then stores the instance.
func (a *account) grow(turns int, script string) {
	a.shard.SetCacheBytes(math.MaxInt32)
	for range turns {
		a.turn(script)
	}
	a.shard.SetCacheBytes(0)
	mustCheckpoint(a, a.shard)
}

func (a *account) segments() []string {
	keys, err := storedSegments(a.shard)
	if err != nil {
		a.Fatal(err)
	}
	return keys
}

func (a *account) lastSeq() uint64 {
	v, _, _ := a.shard.InstanceWith(rentalKey, nil)
	return v.Seq
}

func TestAStepInOrderNeedsOnlyTheHead(t *testing.T) {
	long.InGate(t)
	const turns = 96
	for name, tt := range map[string]struct{ earlier, turn string }{
		"one process":                {turn: deposit},
		"many processes":             {turn: deposit + " by=p#"},
		"no times":                   {turn: "put id=r# data=n:1,b:#"},
		"no request ids":             {turn: "put t=@ data=n:1,b:#"},
		"versions":                   {turn: deposit + " v=#"},
		"a log":                      {turn: deposit + " at=log/#"},
		"a database":                 {turn: deposit + " at=db/# db=1"},
		"causes and deadlines":       {turn: "bill id=b# t=@ data=k:#; settle id=s# after=b# t=@ data=k:#"},
		"an open deadline":           {"bill t=@ data=k:old,b:#", deposit},
		"a broken rule":              {"take t=@ data=n:9999,b:#", deposit},
		"a forbidden step":           {"open>active t=@ data=b:#", deposit},
		"a missing step":             {"put t=@ missing=dropped", deposit},
		"a missing bill":             {"settle t=@ missing=dropped", "bill id=b# t=@ data=k:#; settle id=s# t=@ data=k:#"},
		"unchecked in a final state": {"close t=@; put t=@", deposit},
		"records that are no steps":  {turn: deposit + " at=db/#.1; ->active t=@ at=db/#.2 data=b:#"},
		"a gap":                      {"->active t=@ mode=resync spec=rental", deposit},
		"a recovery":                 {"recover", deposit},
		"a migration":                {deposit + "; migrate account", deposit},
		"a wrong clock":              {"put t=9999h at=db/# data=n:1,b:#", deposit + " at=db/#"},
		"a source and a program":     {turn: deposit + " at=db/# db=1; take id=t# t=@ data=n:1"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAccount(t, feature.Newest)
			a.grow(settings.MaxRemembered, tt.turn)
			if tt.earlier != "" {
				a.turn(tt.earlier)
			}
			a.grow(150, tt.turn)
			before := a.lastSeq()
			a.store.segmentsRead = 0
			clear(a.store.written)
			for range turns {
				a.turn(tt.turn)
				mustCheckpoint(t, a.shard)
			}
			// The window reads each piece once to forget it, a saved state looks at one step, and a fingerprint may match by chance.
			steps := int(a.lastSeq() - before)
			if steps < turns || a.store.segmentsRead > steps/6 || a.store.headBytes > 6000 {
				t.Errorf("%d steps have read %d pieces, and the head has %d bytes", steps, a.store.segmentsRead, a.store.headBytes)
			}
			for key, n := range a.store.written {
				if n > 1 {
					t.Errorf("the piece %q was written %d times", key, n)
				}
			}
		})
	}
}

func TestARetryIsFoundInEveryPiece(t *testing.T) {
	a := newAccount(t, feature.Newest)
	a.grow(settings.MaxRemembered+7, deposit)
	before := a.lastSeq()
	for a.turns = 7; a.turns < settings.MaxRemembered+7; {
		a.turn(deposit)
	}
	if got := a.lastSeq(); got != before {
		t.Fatalf("%d retries were applied", got-before)
	}
	a.turns = 6 // its piece is still there
	a.turn(deposit)
	if a.lastSeq() != before+1 {
		t.Error("a request is remembered for longer than in a record of one value")
	}
}

func TestReadersReadOnlyThePiecesThatTheyNeed(t *testing.T) {
	a := newAccount(t, feature.Newest)
	a.grow(300, deposit)
	a.store.segmentsRead = 0
	bare, _, _ := a.shard.InstanceWith(rentalKey, nil)
	listed, _, _ := a.shard.Search("default", "", "", "", Only{WithoutSteps: true}, 1)
	if doubts := append(bare.NotChecked(), listed[0].NotChecked()...); a.store.segmentsRead > 0 || len(doubts) > 0 {
		t.Errorf("views without steps have read %d pieces, and doubt %v", a.store.segmentsRead, doubts)
	}
	part, _, _ := a.shard.InstanceWith(rentalKey, func(_, _ uint64) (from, through uint64) { return 30, 40 })
	if a.store.segmentsRead != 2 {
		t.Errorf("11 steps have read %d pieces", a.store.segmentsRead)
	}
	whole, _ := a.shard.Instance(rentalKey)
	a.grow(500, deposit) // deletes the pieces of the views
	for _, v := range []*InstanceView{part, whole} {
		for seq := uint64(30); seq <= 40; seq++ {
			if st, _ := v.Step(seq); st.Data.Map()["b"] != fmt.Sprint(seq-2) {
				t.Errorf("step %d has %v", seq, st.Data.Map())
			}
		}
	}
}

func TestAnEarlierGapInAPieceIsStillNamed(t *testing.T) {
	r := newRental(t, "plan", feature.Resynced-1)
	r.play("begin; ->active mode=resync spec=rental; upgrade" + strings.Repeat("; charge", 20))
	v, _, _ := r.shard.InstanceWith(rentalKey, nil)
	if !slices.ContainsFunc(v.NotChecked(), func(d Doubt) bool { return d.Kind == "gap" }) {
		t.Errorf("the doubts are %v", v.NotChecked())
	}
}

func TestARecordIsCutWhenItIsWrittenAfterTheUpgrade(t *testing.T) {
	a := newAccount(t, feature.Pieces-1)
	expect := func(when string, format byte, hasPieces bool) {
		t.Helper()
		stored := mustOpen(t, a.store, 0).records.StoreMetadata
		if got := stored.Pair().Value[0]; got != format || (len(a.segments()) > 0) != hasPieces {
			t.Errorf("%s, the store has format %d and %d pieces", when, got, len(a.segments()))
		}
	}
	a.grow(200, deposit)
	expect("before the upgrade", recordstore.FormatWithoutSegments, false)
	a.turns--
	a.grow(1, "upgrade; "+deposit)
	expect("after a retry", recordstore.StoreFormat, false)
	a.grow(1, deposit)
	expect("after a step", recordstore.StoreFormat, true)
	a = newAccount(t, feature.ArrivalTimes-1)
	a.grow(recordstore.DefaultLimits.Segments.MaxUncut-2, deposit)
	expect("with a short instance", recordstore.FormatWithoutSegments, false)
	a.grow(200, deposit)
	expect("with a long instance", recordstore.FormatWithSegments, true)
}

func TestPiecesEndWithTheirSteps(t *testing.T) {
	for name, end := range map[string]func(*account){
		"pruned":  func(a *account) { a.turn("close t=@; wait") },
		"erased":  func(a *account) { a.apply(machinetest.EraseCommand(1, rentalKey.ID)) },
		"trimmed": func(a *account) { a.grow(settings.MaxRemembered+1, deposit) },
	} {
		a := newAccount(t, feature.Newest)
		a.grow(200, deposit)
		had := a.segments()
		end(a)
		mustCheckpoint(t, a.shard)
		left := slices.DeleteFunc(a.segments(), func(key string) bool { return !slices.Contains(had, key) })
		if len(had) == 0 || len(left) > 0 {
			t.Errorf("%s: %d of %d pieces are left", name, len(left), len(had))
		}
	}
}

func TestOverwrittenPiecesOfAnErasedInstanceCountAsRemoved(t *testing.T) {
	a := newAccount(t, feature.Newest)
	a.grow(100, deposit)
	had := len(a.segments())
	a.apply(machinetest.EraseCommand(1, rentalKey.ID))
	a.turn("begin; open t=@ data=b:#")
	a.grow(200, deposit)
	if len(a.segments()) <= had || a.store.removed != had {
		t.Errorf("%d of %d pieces count as removed, and the next instance has %d", a.store.removed, had, len(a.segments()))
	}
}

func TestAMissingOrDamagedPieceIsDamage(t *testing.T) {
	damages := map[string]func(own, neighbour []byte) []byte{
		"missing":   func(_, _ []byte) []byte { return nil },
		"empty":     func(_, _ []byte) []byte { return []byte{} },
		"shortened": func(own, _ []byte) []byte { return own[:len(own)/2] },
		"changed":   func(own, _ []byte) []byte { return bytes.Replace(own, []byte("active"), []byte("closed"), 1) },
		"misplaced": func(_, neighbour []byte) []byte { return neighbour },
	}
	retry := func(a *account) bool {
		cmd := timedLine(args{Scenario: &scenario{T: t, Now: a.now}, Words: strings.Fields("see a put - id=r20 data=n:1,b:20")}, a.shard)
		_, err := a.shard.Apply(a.shard.Applied()+1, machinetest.Encode(t, a.now, cmd))
		return err == nil
	}
	snapshot := func(a *account) bool {
		_, err := a.shard.Snapshot().WriteTo(io.Discard)
		return err == nil
	}
	answer := func(a *account) bool {
		_, ok := a.shard.Answer(machine.StepRef{Key: rentalKey, Incarnation: a.shard.records.Peek(rentalKey).Incarnation, Seq: 22})
		return ok
	}
	instance := func(a *account) bool {
		_, ok := a.shard.Instance(rentalKey)
		return ok
	}
	list := func(a *account) bool {
		found, _, _ := a.shard.List("default", "", "", "", 1)
		return len(found) > 0
	}
	deletion := func(a *account) bool {
		_, err := a.shard.Apply(a.shard.Applied()+1, machinetest.Encode(t, a.now, deleteCommand(rentalKey, &statev1.DeleteInstance{})))
		return err == nil || instance(a)
	}
	for of, readers := range [recordstore.ListCount][]func(*account) bool{
		recordstore.StepList:    {retry, snapshot, answer, instance, list},
		recordstore.RequestList: {retry, snapshot, answer, deletion},
	} {
		for name, damage := range damages {
			for i, succeeds := range readers {
				a := newAccount(t, feature.Newest)
				a.grow(70, deposit)
				reader := recordstore.SegmentReader{Store: a.store, Key: rentalKey}
				values := reader.Get(recordstore.SegmentID{List: of, Number: 1}, recordstore.SegmentID{List: of, Number: 2})
				damaged := kv.Pair{Key: recordstore.AppendSegmentKey(nil, rentalKey, recordstore.SegmentID{List: of, Number: 1}), Value: damage([]byte(values[0]), []byte(values[1]))}
				if err := a.store.Write(kv.Batch{Pairs: []kv.Pair{damaged}}); err != nil {
					t.Fatal(err)
				}
				if succeeds(a) || !errors.Is(a.shard.Err(), recordstore.ErrMalformed) {
					t.Errorf("a piece of list %d is %s, and reader %d leaves the error %v", of, name, i, a.shard.Err())
				}
			}
		}
	}
}

// A search reads heads, which are small. The shard stays locked while it reads their pieces, so those must end a page too.
func TestASearchForLostCommitsReadsFewHistoriesAtATime(t *testing.T) {
	const instances = 5
	l, s := newOrders(t, learning)
	for i := range instances {
		beginLong(l, machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)})
	}
	mustCheckpoint(t, s)
	s.records.Limits.Bytes = 50_000 // all heads, or less than one history
	search := s.SearchLoss("default", nil, &typesv1.CommitLoss{Unread: &typesv1.UnreadRows{From: base.UnixNano()}})
	var ends []string
	for _, last := search.Page(""); last != ""; _, last = search.Page(last) {
		ends = append(ends, last)
	}
	if got := fmt.Sprint(ends); got != "[k0 k1 k2 k3]" {
		t.Errorf("the pages end after %s", got)
	}
}

func judgementOf(c Case, verdict typesv1.Verdict) *typesv1.Judgement {
	return &typesv1.Judgement{Verdict: verdict, SpecVersion: c.Spec.Version, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}
}

// crowd is a shard with some dozens of instances in all kinds of states, and copies of it with stores.
type crowd struct {
	*rapid.T
	t      *testing.T
	s      *Shard
	cached cachedCopies
	index  uint64
	now    time.Time
	keys   []machine.Key
}

var (
	crowdNamespaces = []string{"a", "a\x00", "ab"}
	crowdStates     = []string{"new", "paid", "shipped", "x", "y", "z"}
	crowdMetas      = []map[string]string{{"customer": "ann"}, {"customer": "bob"}, nil, {"customer": "cy"}}
)

func newCrowd(t *testing.T, rt *rapid.T) *crowd {
	c := &crowd{T: rt, t: t, s: NewShard(), cached: newCachedCopies(t, rt), now: base}
	for _, namespace := range crowdNamespaces {
		for i, name := range []string{"order", "other"} {
			def := machinetest.Order()
			def.Name = name
			withDeadlines(def, i)
			c.entry(installCommand(machine.SpecKey{Namespace: namespace, Name: name, Version: 1}, machinetest.Inline(t, content(def, model.Init("new"), payStep, model.Transition{From: "paid", Action: "ship", To: "shipped"})), sealed, 1))
		}
		for i := range map[bool]int{true: 24, false: 2}[namespace == "a"] {
			c.keys = append(c.keys, machine.Key{Namespace: namespace, ID: machinetest.Numbered("k", i)})
		}
	}
	for range rapid.IntRange(1, 12).Draw(rt, "entries") {
		c.change()
	}
	return c
}

func (c *crowd) entry(cmds ...*statev1.Command) {
	c.index++
	data := machinetest.Encode(c.t, c.now, cmds...)
	results, err := c.s.Apply(c.index, data)
	if err != nil {
		c.Fatal(err)
	}
	c.cached.apply(c.index, data, results, machinetest.Hash(c.t, c.s))
}

func (c *crowd) change() {
	c.now = c.now.Add(rapid.SampledFrom([]time.Duration{0, time.Second, time.Hour, 25 * time.Hour}).Draw(c.T, "time"))
	var cmds []*statev1.Command
	due, _ := c.s.Due(c.now, 3)
	for _, d := range due {
		cmds = append(cmds, d.Command())
	}
	for _, w := range c.s.Cases(machine.StepRef{}, 3) {
		cmds = append(cmds, verdictCommand(w.Ref, judgementOf(w, not)))
	}
	for _, key := range c.keys {
		switch n := rapid.IntRange(0, 11).Draw(c.T, "command"); {
		case n < 4:
			meta := rapid.SampledFrom(crowdMetas).Draw(c.T, "meta")
			cmds = append(cmds, initCommand(key, &statev1.InitInstance{Spec: []string{"order", "other"}[n/3], SpecVersion: 1, Meta: meta}))
		case n < 6:
			cmds = append(cmds, stepCommand(key, "pay", rapid.SampledFrom(crowdStates).Draw(c.T, "state"), &statev1.Step{}))
		case n == 6:
			cmds = append(cmds, deleteCommand(key, &statev1.DeleteInstance{RequestId: machinetest.RequestID(c.now, int(c.index))}))
		}
	}
	c.entry(cmds...)
}

// all returns the instances of some slots, which it asks for one by one.
func (c *crowd) all(slots machine.Slots) (list []Candidate) {
	for _, key := range c.keys {
		if v, ok := c.s.Instance(key); ok && slots.Owns(key) {
			list = append(list, Candidate{v, c.s.judge.TerminalStatusOf(v.version, v.State) >= judge.UnconfirmedEnd})
		}
	}
	return list
}

// check compares a random search and the counts with what all says.
func (c *crowd) check(s *Shard, all []Candidate) {
	maybe := func(name string) bool { return rapid.IntRange(0, 3).Draw(c.T, name) == 0 }
	at := func(name string) time.Time {
		if len(all) == 0 || !maybe(name) {
			return time.Time{}
		}
		return rapid.SampledFrom(all).Draw(c.T, name).UpdatedAt
	}
	namespace, spec := rapid.SampledFrom(append([]string{"a", "a"}, crowdNamespaces...)).Draw(c.T, "namespace"), rapid.SampledFrom([]string{"", "order", "other"}).Draw(c.T, "spec")
	state, byTime := rapid.SampledFrom(append([]string{"", "", ""}, crowdStates...)).Draw(c.T, "state"), rapid.Bool().Draw(c.T, "by time")
	only := Only{OffModel: maybe("off"), Overdue: maybe("overdue"), Unfinished: maybe("unfinished"), Created: rapid.Bool().Draw(c.T, "created"), Since: at("since"), Until: at("until")}
	timeOf := func(v Candidate) time.Time {
		return map[bool]time.Time{true: v.CreatedAt, false: v.UpdatedAt}[only.Created]
	}
	counts := map[string]int{}
	selected := slices.DeleteFunc(slices.Clone(all), func(v Candidate) bool {
		if v.Key.Namespace != namespace || spec != "" && v.Spec.Name != spec {
			return true
		}
		counts[v.State]++
		return state != "" && v.State != state || only.OffModel && !v.OffModel || only.Overdue && !v.Overdue() || only.Unfinished && v.Terminal ||
			!timeOf(v).After(only.Since) || !only.Until.IsZero() && v.UpdatedAt.After(only.Until)
	})
	slices.SortFunc(selected, func(a, b Candidate) int {
		return cmp.Or(int(judge.FlagIf(byTime, 1))*timeOf(b).Compare(timeOf(a)), a.Key.Compare(b.Key))
	})
	var got []Candidate
	limit := rapid.SampledFrom([]int{1, 2, 5, 100}).Draw(c.T, "limit")
	for after, more, calls := (Place{}), true, 0; more; calls++ {
		var page []Candidate
		if byTime {
			page, after, more = s.Latest(namespace, spec, state, only, after, limit)
		} else {
			page, after.ID, more = s.Search(namespace, spec, state, after.ID, only, limit)
		}
		if got = append(got, page...); len(page) > limit || calls > 2*len(c.keys) || s.Err() != nil {
			c.Fatalf("call %d returns %d instances: %v", calls, len(page), s.Err())
		}
	}
	refs := func(list []Candidate) (refs []machine.StepRef) {
		for _, v := range list {
			refs = append(refs, machine.StepRef{Key: v.Key, Incarnation: v.Incarnation, Seq: v.Seq})
		}
		return refs
	}
	if !slices.Equal(refs(got), refs(selected)) {
		c.Fatalf("got %v, want %v", refs(got), refs(selected))
	}
	others := 0
	for _, n := range s.CountStates(namespace, spec) {
		if n.Other {
			others += n.Instances
		} else {
			counts[n.State] -= n.Instances
		}
	}
	for _, left := range counts {
		others -= max(left, -left)
	}
	if others != 0 {
		c.Fatalf("the counts lack %v", counts)
	}
}

// TestListsAgreeWithSingleReads: whichever index a list takes, and wherever the records are, its pages have exactly the selected
// instances in their order.
func TestListsAgreeWithSingleReads(t *testing.T) {
	long.InGate(t)
	long.Checks(t, 20)
	rapid.Check(t, func(rt *rapid.T) {
		c := newCrowd(t, rt)
		all := c.all(machine.AllSlots())
		want, _ := c.s.Due(c.now.Add(15*time.Hour), -1)
		for _, s := range append(c.cached.shards(), c.s) {
			for range 8 {
				c.check(s, all)
			}
			if got, _ := s.Due(c.now.Add(15*time.Hour), -1); !slices.Equal(got, want) {
				rt.Fatalf("due are %v, want %v", got, want)
			}
		}
	})
}

// TestANarrowedShardHasOnlyItsSlots: the records of other slots are gone at once, and their keys after the sweep, which a restart
// may interrupt.
func TestANarrowedShardHasOnlyItsSlots(t *testing.T) {
	long.InGate(t)
	long.Checks(t, 10)
	rapid.Check(t, func(rt *rapid.T) {
		c := newCrowd(t, rt)
		one, slots := c.cached.copies[1], rapid.SampledFrom([]machine.Slots{{First: 0, End: 8192}, {First: 8192, End: 16384}, {First: 4096, End: 8192}}).Draw(rt, "slots")
		mustCheckpoint(t, one.Shard)
		one.narrow(slots)
		all := c.all(slots)
		for more := true; more; {
			due, _ := one.Due(c.now.Add(100*time.Hour), -1)
			if c.check(one.Shard, all); one.Stats().Instances != len(all) || slices.ContainsFunc(due, func(d Due) bool { return !slots.Owns(d.Ref.Key) }) {
				rt.Fatalf("%+v for %d instances; due are %v", one.Stats(), len(all), due)
			}
			var err error
			if more, err = one.Sweep(); err != nil {
				rt.Fatal(err)
			}
			if rapid.IntRange(0, 3).Draw(rt, "restart") == 0 {
				if err := one.open(one.store()); err != nil {
					rt.Fatal(err)
				}
			}
		}
		if err := checkSegments(one.Shard); err != nil {
			rt.Fatal(err)
		}
		if got, want := identifiersIn(t, one.store()), identifiersIn(t, restored(t, one.Shard).Store()); !maps.Equal(got, want) {
			rt.Fatalf("the store has %v, and a new one %v", got, want)
		}
	})
}

func restored(t *testing.T, s *Shard) *Shard {
	next := NewShard()
	if err := next.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	return next
}

// identifiersIn counts the keys of a store by their identifiers. It leaves the pieces to checkSegments, since replicas cut differently.
func identifiersIn(t *testing.T, store kv.Reader) map[machine.Key]int {
	counts := map[machine.Key]int{}
	if err := store.Scan([]byte(recordstore.AfterHead), []byte{0xff}, false, func(encoded, _ []byte) bool {
		if key, ok := recordstore.IdentifierIn(encoded); ok && encoded[0] != recordstore.SegmentKind {
			counts[key]++
		}
		return true
	}); err != nil {
		t.Fatal(err)
	}
	return counts
}

// TestSortedChangesServeLaterSearches: repeated searches stop walking through the changed records, and find what changes after the sort.
func TestSortedChangesServeLaterSearches(t *testing.T) {
	long.InGate(t)
	long.Checks(t, 4)
	rapid.Check(t, func(rt *rapid.T) {
		c := newCrowd(t, rt)
		for range 3 {
			mustCheckpoint(t, c.s)
			c.change()
			for range recordstore.WalksPerSort + 2 {
				c.s.Scan("a", "", "", "", 1)
			}
			if walked := c.s.records.ChangedOrder.Walked.Load(); walked > 0 {
				rt.Fatalf("searches still walk through %d records", walked)
			}
			c.change()
			for range 8 {
				c.check(c.s, c.all(machine.AllSlots()))
			}
		}
	})
}
