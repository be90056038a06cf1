package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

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
			a := newAccount(t, FeatureLevel)
			a.grow(MaxRemembered, tt.turn)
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
	a := newAccount(t, FeatureLevel)
	a.grow(MaxRemembered+7, deposit)
	before := a.lastSeq()
	for a.turns = 7; a.turns < MaxRemembered+7; {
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
	a := newAccount(t, FeatureLevel)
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
	expect := func(when string, format byte) {
		t.Helper()
		stored := mustOpen(t, a.store, 0).records.StoreContents
		if got := stored.Pair().Value[0]; got != format || (len(a.segments()) > 0) != (format == recordstore.StoreFormat) {
			t.Errorf("%s, the store has format %d and %d pieces", when, got, len(a.segments()))
		}
	}
	a.grow(200, deposit)
	expect("before the upgrade", recordstore.FormatWithoutSegments)
	a.turns--
	a.grow(1, "upgrade; "+deposit)
	expect("after a retry", recordstore.FormatWithoutSegments)
	a.grow(1, deposit)
	expect("after a step", recordstore.StoreFormat)
	a = newAccount(t, FeatureLevel)
	a.grow(recordstore.DefaultLimits.Segments.Whole-2, deposit)
	expect("with a short instance", recordstore.FormatWithoutSegments)
}

func TestPiecesEndWithTheirSteps(t *testing.T) {
	for name, end := range map[string]func(*account){
		"pruned":  func(a *account) { a.turn("close t=@; wait") },
		"erased":  func(a *account) { a.apply(machinetest.EraseCommand(1, rentalKey.ID)) },
		"trimmed": func(a *account) { a.grow(MaxRemembered+1, deposit) },
	} {
		a := newAccount(t, FeatureLevel)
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
	a := newAccount(t, FeatureLevel)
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
		_, ok := a.shard.Answer(StepRef{Key: rentalKey, Incarnation: a.shard.records.Peek(rentalKey).Incarnation, Seq: 22})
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
				a := newAccount(t, FeatureLevel)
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
		beginLong(l, Key{Namespace: "default", ID: machinetest.Numbered("k", i)})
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
