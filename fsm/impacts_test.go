package fsm

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var unpaidID = ledger.Key{Spec: "order", Kind: ledger.Step, Transition: model.Transition{From: "new", Action: "ship", To: "shipped"}}.ID()

// ordersIn returns a shard that looks up the steps of orders.
func ordersIn(t testing.TB, store kv.Store, level uint32) (*log, *Shard) {
	s := mustOpen(t, store, 64<<20)
	l := newLog(t, s)
	l.Level = level
	def := machinetest.Order()
	def.FirstModel = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
	def.Transitions = append(def.Transitions, &typesv1.Transition{From: "shipped", Action: "return", To: "new"})
	transitions := []model.Transition{model.Init("new")}
	for _, tr := range def.Transitions {
		transitions = append(transitions, machine.TransitionOf(tr))
	}
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(def, transitions...)), sealed, 1))
	return l, s
}

func beginOrder(id string) *statev1.Command {
	return initCommand(machine.Key{Namespace: "default", ID: id}, &statev1.InitInstance{Spec: "order", SpecVersion: 1})
}

func shipUnpaid(l *log, id, stamp string) {
	l.Entry(beginOrder(id), stepCommand(machine.Key{Namespace: "default", ID: id}, "ship", "shipped", &statev1.Step{Stamp: stamp}))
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
		shipUnpaid(l, machinetest.Numbered("o", i), "")
	}
	mustCheckpoint(t, s)
	eachPair(t, store, func(key, value []byte) {
		if key[0] == recordstore.AffectedKind || key[0] == recordstore.SampleKind || bytes.Contains(value, []byte(unpaidID)) {
			t.Fatalf("the store has %q", key)
		}
	})
	l.Level = feature.Impact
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
		shipUnpaid(l, machinetest.Numbered("secret", i), string(stamp))
		erasure.Instances = append(erasure.Instances, &statev1.ErasedInstance{Id: machinetest.Numbered("secret", i)})
	}
	mustCheckpoint(t, s)
	l.Machine = mustOpen(t, store, 0)
	l.Do(&statev1.Command{Kind: &statev1.Command_Erase{Erase: erasure}})
	mustCheckpoint(t, l.Machine.(*Shard))
	eachPair(t, store, func(key, value []byte) {
		if bytes.Contains(slices.Concat(key, value), []byte("secret")) {
			t.Fatalf("the store still has %q", key)
		}
	})
	if bytes.Contains(machinetest.Dump(t, l.Machine), []byte("secret")) {
		t.Error("the snapshot still has a stamp or an identifier")
	}
}

// The key of an instance that a split has moved would stay for ever, since its erasure happens in another shard.
func TestASweepTakesTheKeysOfAffectedInstances(t *testing.T) {
	store := kv.NewMemory()
	l, s := ordersIn(t, store, 0)
	kept := machine.Slots{First: 0, End: 8192}
	want := 0
	for i := range 40 {
		shipUnpaid(l, machinetest.Numbered("o", i), "")
		if kept.Owns(machine.Key{Namespace: "default", ID: machinetest.Numbered("o", i)}) {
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
		if key[0] == recordstore.AffectedKind {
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
		l.Now = l.Now.Add(time.Second)
		shipUnpaid(l, machinetest.Numbered("o", i), "")
		want = slices.Insert(want, 0, machinetest.Numbered("o", i))
		if i == 30 {
			mustCheckpoint(t, s)
		}
	}
	l.Do(stepCommand(machine.Key{Namespace: "default", ID: "o7"}, "return", "new", &statev1.Step{}))
	l.Do(deleteCommand(machine.Key{Namespace: "default", ID: "o0"}, &statev1.DeleteInstance{}))
	l.Do(beginOrder("o0"))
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
		l.Do(beginOrder(fmt.Sprintf("o%04d", i)))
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
			key, n := machine.Key{Namespace: "default", ID: machinetest.Numbered("order-", i/steps)}, i%steps
			l.Now = l.Now.Add(time.Duration(random.IntN(1e6)))
			id := machinetest.RequestID(l.Now, random.Int())
			service := []string{"checkout", "payments", "shipping"}[n%3]
			sender := &typesv1.Sender{Service: service, Release: "2.14.3", Replica: fmt.Sprintf("%s-7d9f8b6c5d-%05x", service, 77773*(1+random.IntN(4)+4*(n%3)))}
			stamp := string(provenance.Of(sender, fmt.Sprintf("%016x%016x", random.Uint64(), random.Uint64()), nil))
			if !stamped {
				stamp = ""
			}
			if n == 0 {
				l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id, Stamp: stamp}))
			} else {
				l.Do(stepCommand(key, moves[n%3][0], moves[n%3][1], &statev1.Step{RequestId: id, Stamp: stamp}))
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
