package fsm

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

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
	keys   []Key
}

var (
	crowdNamespaces = []string{"a", "a\x00", "ab"}
	crowdStates     = []string{"new", "paid", "shipped", "x", "y", "z"}
)

func newCrowd(t *testing.T, rt *rapid.T) *crowd {
	c := &crowd{T: rt, t: t, s: NewShard(), cached: newCachedCopies(t, rt), now: base}
	for _, namespace := range crowdNamespaces {
		for i, name := range []string{"order", "other"} {
			def := machinetest.Order()
			def.Name = name
			withDeadlines(def, i)
			c.entry(installCommand(SpecKey{Namespace: namespace, Name: name, Version: 1}, machinetest.Inline(t, content(def, model.Init("new"), payStep, model.Transition{From: "paid", Action: "ship", To: "shipped"})), sealed, 1))
		}
		for i := range map[bool]int{true: 24, false: 2}[namespace == "a"] {
			c.keys = append(c.keys, Key{Namespace: namespace, ID: machinetest.Numbered("k", i)})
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
	for _, w := range c.s.Cases(StepRef{}, 3) {
		cmds = append(cmds, verdictCommand(w.Ref, judgementOf(w, not)))
	}
	for _, key := range c.keys {
		switch n := rapid.IntRange(0, 11).Draw(c.T, "command"); {
		case n < 4:
			cmds = append(cmds, initCommand(key, &statev1.InitInstance{Spec: []string{"order", "other"}[n/3], SpecVersion: 1}))
		case n < 6:
			cmds = append(cmds, stepCommand(key, "pay", rapid.SampledFrom(crowdStates).Draw(c.T, "state"), &statev1.Step{}))
		case n == 6:
			cmds = append(cmds, deleteCommand(key, &statev1.DeleteInstance{RequestId: machinetest.RequestID(c.now, int(c.index))}))
		}
	}
	c.entry(cmds...)
}

// all returns the instances of some slots, which it asks for one by one.
func (c *crowd) all(slots Slots) (list []Candidate) {
	for _, key := range c.keys {
		if v, ok := c.s.Instance(key); ok && slots.Owns(key) {
			list = append(list, Candidate{v, c.s.judge.TerminalStatusOf(v.spec, v.State) >= judge.UnconfirmedEnd})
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
	refs := func(list []Candidate) (refs []StepRef) {
		for _, v := range list {
			refs = append(refs, StepRef{Key: v.Key, Incarnation: v.Incarnation, Seq: v.Seq})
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
	long.Checks(t, 20)
	rapid.Check(t, func(rt *rapid.T) {
		c := newCrowd(t, rt)
		all := c.all(AllSlots())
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
	long.Checks(t, 10)
	rapid.Check(t, func(rt *rapid.T) {
		c := newCrowd(t, rt)
		one, slots := c.cached.copies[1], rapid.SampledFrom([]Slots{{First: 0, End: 8192}, {First: 8192, End: 16384}, {First: 4096, End: 8192}}).Draw(rt, "slots")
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
func identifiersIn(t *testing.T, store kv.Reader) map[Key]int {
	counts := map[Key]int{}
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
