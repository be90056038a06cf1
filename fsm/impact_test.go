package fsm

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var unpaidID = ledger.Key{Spec: "order", Kind: ledger.Step, Transition: model.Transition{From: "new", Action: "ship", To: "shipped"}}.ID()

// ordersIn returns a shard that looks up the steps of orders.
func ordersIn(t testing.TB, store kv.Store, level uint32) (*log, *Shard) {
	s := mustOpen(t, store, 64<<20)
	l := &log{TB: t, m: s, now: base, level: level}
	def := order()
	def.FirstModel = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
	def.Transitions = append(def.Transitions, &typesv1.Transition{From: "shipped", Action: "return", To: "new"})
	transitions := []model.Transition{model.Init("new")}
	for _, tr := range def.Transitions {
		transitions = append(transitions, TransitionOf(tr))
	}
	l.do(installCommand(orderKey, inline(t, content(def, transitions...)), sealed, 1))
	return l, s
}

func beginOrder(id string) *statev1.Command {
	return initCommand(Key{"default", id}, &statev1.InitInstance{Spec: "order", SpecVersion: 1})
}

func shipUnpaid(l *log, id, stamp string) {
	l.entry(beginOrder(id), stepCommand(Key{"default", id}, "ship", "shipped", &statev1.Step{Stamp: stamp}))
}

func eachPair(t *testing.T, store kv.Store, visit func(key, value []byte)) {
	err := store.Scan([]byte{1}, []byte{0xfe}, false, func(key, value []byte) bool {
		visit(key, value)
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
}

// An earlier release may open the store again, and would never delete these keys.
func TestNoImpactIsStoredBelowItsLevel(t *testing.T) {
	store := kv.NewMemory()
	l, s := ordersIn(t, store, feature.Impact-1)
	for i := range 500 {
		shipUnpaid(l, numbered("o", i), "")
	}
	mustCheckpoint(t, s)
	eachPair(t, store, func(key, value []byte) {
		if key[0] == AffectedKind || key[0] == SampleKind || bytes.Contains(value, []byte(unpaidID)) {
			t.Fatalf("the store has %q", key)
		}
	})
	l.level = feature.Impact
	shipUnpaid(l, "later", "")
	if r := s.Impacts("default", "order").Record(unpaidID); r.GetNoted() != 1 {
		t.Errorf("after the upgrade: %v", r)
	}
}

func TestAnErasureTakesStampsAndIndexKeys(t *testing.T) {
	store := kv.NewMemory()
	l, s := ordersIn(t, store, 0)
	erasure := &statev1.Erasure{Number: 1, Namespace: "default"}
	stamp := provenance.Of(&typesv1.Sender{Release: "1", Replica: "secret"}, "secret", &typesv1.Transaction{Id: "secret"})
	for i := range 300 {
		shipUnpaid(l, numbered("secret", i), string(stamp))
		erasure.Instances = append(erasure.Instances, &statev1.ErasedInstance{Id: numbered("secret", i)})
	}
	mustCheckpoint(t, s)
	l.m = mustOpen(t, store, 0)
	l.do(&statev1.Command{Kind: &statev1.Command_Erase{Erase: erasure}})
	mustCheckpoint(t, l.m.(*Shard))
	eachPair(t, store, func(key, value []byte) {
		if bytes.Contains(slices.Concat(key, value), []byte("secret")) {
			t.Fatalf("the store still has %q", key)
		}
	})
	if bytes.Contains(dump(t, l.m), []byte("secret")) {
		t.Error("the snapshot still has a stamp or an identifier")
	}
}

// The key of an instance that a split has moved would stay for ever, since its erasure happens in another shard.
func TestASweepTakesTheKeysOfAffectedInstances(t *testing.T) {
	store := kv.NewMemory()
	l, s := ordersIn(t, store, 0)
	kept := Slots{0, 8192}
	want := 0
	for i := range 40 {
		shipUnpaid(l, numbered("o", i), "")
		if kept.Owns(Key{"default", numbered("o", i)}) {
			want++
		}
	}
	mustCheckpoint(t, s)
	s.narrow(kept)
	for more := true; more; {
		var err error
		if more, err = s.Sweep(); err != nil {
			t.Fatal(err)
		}
	}
	got := 0
	eachPair(t, store, func(key, _ []byte) {
		if key[0] == AffectedKind {
			got++
		}
	})
	if got != want || want == 40 {
		t.Errorf("%d of 40 keys are left, want %d", got, want)
	}
}

func TestAffectedJoinsStoreAndCache(t *testing.T) {
	l, s := ordersIn(t, kv.NewMemory(), 0)
	var want []string
	for i := range 40 {
		l.now = l.now.Add(time.Second)
		shipUnpaid(l, numbered("o", i), "")
		want = slices.Insert(want, 0, numbered("o", i))
		if i == 30 {
			mustCheckpoint(t, s)
		}
	}
	l.do(stepCommand(Key{"default", "o7"}, "return", "new", &statev1.Step{}))
	l.do(deleteCommand(Key{"default", "o0"}, &statev1.DeleteInstance{}))
	l.do(beginOrder("o0"))
	impacts := s.Impacts("default", "order")
	var got []string
	var after Place
	for more := true; more; {
		page, further, err := impacts.Affected(unpaidID, after, 3)
		if err != nil {
			t.Fatal(err)
		}
		for _, after = range page {
			got = append(got, after.ID)
		}
		more = further
	}
	if !slices.Equal(got, want[:39]) {
		t.Errorf("got %v", got)
	}
	if c, _ := impacts.Count(unpaidID, 10, 4); c.Instances != 10 || c.Since == 0 || len(c.Sample) != 4 {
		t.Errorf("a count at its limit: %+v", c)
	}
}

// A sample is the same from the cache and from either index, and prefers neither old nor new instances.
func TestSamplesAreFair(t *testing.T) {
	const instances = 10_000
	l, s := ordersIn(t, kv.NewMemory(), 0)
	for i := range instances {
		l.do(beginOrder(fmt.Sprintf("o%04d", i)))
	}
	impacts := s.Impacts("default", "order")
	cached := map[int][]string{}
	for _, size := range []int{150, 1000} {
		cached[size], _, _ = impacts.Sample(size)
	}
	mustCheckpoint(t, s)
	for size, want := range cached {
		got, more, err := impacts.Sample(size)
		if err != nil || !more || !slices.Equal(got, want) {
			t.Fatalf("the store gives %d instances and the cache %d: %v", len(got), len(want), err)
		}
		older, _ := slices.BinarySearch(slices.Sorted(slices.Values(got)), "o5000")
		for _, half := range []int{older, len(got) - older} {
			if expected := float64(size) / 2; math.Abs(float64(half)-expected) > 3*math.Sqrt(expected) {
				t.Errorf("a sample of %d has %d instances of one half", size, half)
			}
		}
	}
}

func FuzzPackedStamps(f *testing.F) {
	const trace = "0123456789abcdef0123456789abcdef"
	f.Add("a\x00" + trace + "|b|a\x00" + trace + "||b|a\x00" + strings.ToUpper(trace) + "|a\x00" + trace + "|" + trace + "|" + trace)
	f.Fuzz(func(t *testing.T, stamps string) {
		h := StepHistory{First: 5}
		for stamp := range strings.SplitSeq(stamps, "|") {
			next := h
			next.Append(Step{StepInput: StepInput{Stamp: provenance.Stamp(stamp)}}, math.MaxInt)
			u := RecordDecoder{string(PackStamp(nil, &next, h.First+uint64(h.Len())))}
			if got := UnpackStamp(&u, &h); string(got) != stamp || u.Data != "" {
				t.Fatalf("%q became %q", stamp, got)
			}
			h = next
		}
	})
}

// BenchmarkDiskOfStamps stores orders of eight steps. Each stamped step has its own trace, and comes from any of twelve replicas of
// three services.
func BenchmarkDiskOfStamps(b *testing.B) {
	const orders, steps = 10_000, 8
	moves := [][2]string{{"return", "new"}, {"pay", "paid"}, {"ship", "shipped"}}
	bytesPerStep := func(stamped bool) float64 {
		shared := pebblekv.NewShared(pebblekv.Options{})
		defer shared.Close()
		store, err := shared.Open(b.TempDir())
		if err != nil {
			b.Fatal(err)
		}
		defer store.Close()
		l, s := ordersIn(b, store, 0)
		random := rand.New(rand.NewPCG(1, 1))
		for i := range orders * steps {
			key, n := Key{"default", numbered("order-", i/steps)}, i%steps
			l.now = l.now.Add(time.Duration(random.IntN(1e6)))
			id := requestID(l.now, random.Int())
			service := []string{"checkout", "payments", "shipping"}[n%3]
			sender := &typesv1.Sender{Service: service, Release: "2.14.3", Replica: fmt.Sprintf("%s-7d9f8b6c5d-%05x", service, 77773*(1+random.IntN(4)+4*(n%3)))}
			stamp := string(provenance.Of(sender, fmt.Sprintf("%016x%016x", random.Uint64(), random.Uint64()), nil))
			if !stamped {
				stamp = ""
			}
			if n == 0 {
				l.do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id, Stamp: stamp}))
			} else {
				l.do(stepCommand(key, moves[n%3][0], moves[n%3][1], &statev1.Step{RequestId: id, Stamp: stamp}))
			}
		}
		mustCheckpoint(b, s)
		return float64(store.Bytes()) / (orders * steps)
	}
	for b.Loop() {
		plain := bytesPerStep(false)
		b.ReportMetric(plain, "plain-B/step")
		b.ReportMetric(bytesPerStep(true)-plain, "more-B/step")
	}
}
