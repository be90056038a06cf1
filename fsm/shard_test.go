package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/sys/bug"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/testkit/filled"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/protofill"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// unknownField is field 1023 with the value 1.
var unknownField = protowire.AppendVarint(protowire.AppendTag(nil, 1023, protowire.VarintType), 1)

func with[M proto.Message](m M, change func(M)) M {
	change(m)
	return m
}

func stranger[M proto.Message](m M) M {
	m.ProtoReflect().SetUnknown(unknownField)
	return m
}

// An entry that a build cannot apply in full stops the replica. So it must not change anything: not even the
// index and the time.
func TestApplyErrorChangesNothing(t *testing.T) {
	step := stepCommand(key1, "pay", "paid", &statev1.Step{})
	_, chunks := large(t)
	upload := []*statev1.Command{}
	odd := stranger(machinetest.Order())
	data, err := proto.Marshal(&statev1.SpecificationContent{Specification: with(odd, func(d *typesv1.Specification) { d.Name = strings.Repeat("n", 2*machine.MaxChunkBytes) })})
	if err != nil {
		t.Fatal(err)
	}
	for i, piece := range slices.Collect(slices.Chunk(data, machine.MaxChunkBytes)) {
		upload = append(upload, machinetest.ChunkCommand(&statev1.StageChunk{UploadId: sha(data), Index: uint32(i), Count: uint32((len(data) + machine.MaxChunkBytes - 1) / machine.MaxChunkBytes), Data: piece}))
	}
	odds := installCommand(machine.SpecKey{Namespace: "default", Name: "odd", Version: 1}, &statev1.Payload{Source: &statev1.Payload_UploadId{UploadId: sha(data)}}, learning, 1)

	both := map[string][]byte{
		"no entry":       []byte("\xffnot an entry"),
		"truncated":      machinetest.Encode(t, base, step)[:10],
		"feature level":  machinetest.Marshal(t, &statev1.Entry{FeatureLevel: feature.Newest + 1, Commands: []*statev1.Command{machinetest.LeadCommand(9)}}),
		"entry's field":  append(machinetest.Encode(t, base, machinetest.LeadCommand(9)), unknownField...),
		"no kind":        machinetest.Encode(t, base, machinetest.LeadCommand(9), &statev1.Command{Principal: "x"}),
		"unknown kind":   machinetest.Encode(t, base, machinetest.LeadCommand(9), stranger(&statev1.Command{})),
		"command field":  machinetest.Encode(t, base, machinetest.LeadCommand(9), stranger(machinetest.LeadCommand(10))),
		"field of lead":  machinetest.Encode(t, base, with(machinetest.LeadCommand(9), func(c *statev1.Command) { stranger(c.GetLead()) })),
		"field of chunk": machinetest.Encode(t, base, machinetest.ChunkCommand(stranger(proto.CloneOf(chunks[0])))),
	}
	shard := map[string][]byte{
		"catalog's command": machinetest.Encode(t, base, step, machinetest.ReportCommand(1, nil)),
		"nested field":      machinetest.Encode(t, base, step, with(stepCommand(key1, "a", "b", &statev1.Step{}), func(c *statev1.Command) { stranger(c.GetStep().GetKey()) })),
		"deep field":        machinetest.Encode(t, base, step, verdictCommand(machine.StepRef{Key: key1, Incarnation: 2, Seq: 2}, stranger(&typesv1.Judgement{Verdict: not}))),
		"unknown verdict":   machinetest.Encode(t, base, step, verdictCommand(machine.StepRef{Key: key1, Incarnation: 2, Seq: 2}, &typesv1.Judgement{Verdict: 99})),
		"unknown mode":      machinetest.Encode(t, base, step, modeCommand(orderKey, 99, 9, 0)),
		"inline payload":    machinetest.Encode(t, base, step, installCommand(machine.SpecKey{Namespace: "default", Name: "odd", Version: 1}, machinetest.RawInline(t, &statev1.SpecificationContent{Specification: stranger(machinetest.Order())}), learning, 1)),
		"deltas too":        machinetest.Encode(t, base, step, extendCommand(orderKey, machinetest.RawInline(t, stranger(&statev1.ModelContent{})))),
		"uploaded payload":  machinetest.Encode(t, base, append(slices.Clone(upload), step, odds)...),
	}
	catalog := map[string][]byte{
		"shard's command": machinetest.Encode(t, base, machinetest.ChangeModeCommand(orderKey, sealing, 0, 0), step),
		"node's field":    machinetest.Encode(t, base, machinetest.RegisterCommand(stranger(&statev1.Node{Id: "n9"}))),
		"items too":       machinetest.Encode(t, base, machinetest.ReportCommand(1, []*statev1.OutboxItem{{Spec: orderKey.Proto(), Transition: stranger(&typesv1.Transition{})}})),
		"specification":   machinetest.Encode(t, base, machinetest.ApplySpecCommand("odd", machinetest.RawInline(t, &typesv1.Specification{Name: "odd", OnMissingModel: 9}))),
		"import":          machinetest.Encode(t, base, machinetest.ImportCommand("order", machinetest.RawInline(t, &statev1.ModelImport{Transitions: []*typesv1.Transition{stranger(&typesv1.Transition{})}}))),
	}
	check := func(t *testing.T, l *log, cases ...map[string][]byte) {
		for _, list := range cases {
			for name, data := range list {
				t.Run(name, func(t *testing.T) {
					before := machinetest.Hash(t, l.Machine)
					if results, err := l.Machine.Apply(l.Index+1, data); err == nil || results != nil {
						t.Errorf("got %v, %v", results, err)
					}
					if machinetest.Hash(t, l.Machine) != before {
						t.Error("the state has changed")
					}
				})
			}
		}
		t.Run("index", func(t *testing.T) {
			before := machinetest.Hash(t, l.Machine)
			for _, index := range []uint64{0, 1, l.Index} {
				if _, err := l.Machine.Apply(index, machinetest.Encode(t, base, machinetest.LeadCommand(99))); err == nil {
					t.Errorf("index %d was applied after %d", index, l.Index)
				}
			}
			if machinetest.Hash(t, l.Machine) != before {
				t.Error("the state has changed")
			}
		})
		l.Do(machinetest.LeadCommand(3)) // and the next entry is applied
	}
	t.Run("shard", func(t *testing.T) {
		l, _ := newOrders(t, sealed, payStep)
		l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
		check(t, l, both, shard)
	})
	t.Run("catalog", func(t *testing.T) {
		l, _ := newFormed(t, 2)
		check(t, l, both, catalog)
	})
	t.Run("uploaded before", func(t *testing.T) {
		l, s := newShardLog(t)
		for _, c := range upload {
			l.Do(c)
		}
		before := machinetest.Hash(t, s)
		if _, err := s.Apply(l.Index+1, machinetest.Encode(t, base, machinetest.LeadCommand(9), odds)); err == nil || machinetest.Hash(t, s) != before {
			t.Errorf("got %v", err)
		}
		if _, err := s.Apply(l.Index+1, machinetest.Encode(t, base.Add(machine.UploadExpiry+1), odds)); err != nil {
			t.Errorf("the upload has expired, and so nothing unknown is left: %v", err)
		}
	})
}

func TestApplyTimeAndTerm(t *testing.T) {
	l, s := newShardLog(t)
	l.Now = base.Add(time.Hour)
	l.Entry(machinetest.LeadCommand(7))
	l.Now = base
	l.Entry(machinetest.LeadCommand(6))
	if !s.Time().Equal(base.Add(time.Hour)) || s.LedTerm() != 7 || s.Applied() != 2 {
		t.Errorf("time %s, term %d, applied %d", s.Time(), s.LedTerm(), s.Applied())
	}
	// Even an absurd clock does not make durations overflow.
	l.Index++
	if _, err := s.Apply(l.Index, machinetest.Marshal(t, &statev1.Entry{TimeUnixNano: math.MaxInt64, Commands: []*statev1.Command{deleteCommand(key1, &statev1.DeleteInstance{RequestId: "d"})}})); err != nil {
		t.Fatal(err)
	}
	l.Index++
	if _, err := s.Apply(l.Index, machinetest.Marshal(t, &statev1.Entry{TimeUnixNano: math.MinInt64})); err != nil {
		t.Fatal(err)
	}
	if s.records.Len() != 1 {
		t.Error("the tombstone expired at once")
	}
}

func TestEmptyEntryAndSeveralTombstones(t *testing.T) {
	l, s := newShardLog(t)
	if results := l.Entry(); len(results) != 0 {
		t.Fatalf("got %v", results)
	}
	const many = 1000
	deletes := func(n int, id string) (cmds []*statev1.Command) {
		for i := range n {
			cmds = append(cmds, deleteCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.DeleteInstance{RequestId: id}))
		}
		return cmds
	}
	l.Entry(deletes(many, "d")...)
	l.Now = l.Now.Add(settings.DedupeWindow)
	// No entry forgets all tombstones, so that none takes long. But each forgets at least as many as it could
	// have created.
	l.Entry()
	if n := s.records.Len(); n != many-64 {
		t.Fatalf("%d tombstones are left", n)
	}
	l.Entry(deletes(400, "e")...) // forgets 864 of them, and makes 400
	if n := s.records.Len(); n > 400+many-64-864 {
		t.Fatalf("%d tombstones are left", n)
	}
	l.Entry()
	l.Entry()
	if n := s.records.Len(); n != 400 {
		t.Fatalf("%d tombstones are left", n)
	}
}

func TestErrors(t *testing.T) {
	err := refusal.Errorf(typesv1.Reason_REASON_SEQUENCE_MISMATCH, "seq %d", 7)
	err.CurrentSeq, err.Shard, err.LeaderID, err.LeaderAddress = 6, 3, "n1", "a:1"
	again := refusal.FromDetail(err.Detail())
	if *again != *err || !err.NotApplied || err.Error() != "seq 7" {
		t.Errorf("got %+v for %+v", again, err)
	}
	if refusal.FromDetail(nil) != nil || refusal.ReasonOf(nil) != 0 || refusal.ReasonOf(snapshot.ErrDamaged) != 0 {
		t.Error("something out of nothing")
	}
	if !err.Is(&refusal.Error{Reason: err.Reason}) || err.Is(&refusal.Error{}) || err.Is(snapshot.ErrDamaged) {
		t.Error("Is compares something else than the reason")
	}
}

// writingObserver writes down what it learns.
type writingObserver struct{ strings.Builder }

func (o *writingObserver) BeginEntry()           { o.WriteString("entry, ") }
func (o *writingObserver) BeginCommands()        { o.WriteString("commands, ") }
func (o *writingObserver) EndEntry(index uint64) { fmt.Fprint(o, "end ", index) }

func (o *writingObserver) EndCommand(_ *statev1.Command, spec string, steps uint64) {
	fmt.Fprintf(o, "%q %d, ", spec, steps)
}

func TestAnObserverLearnsTheSpecificationOfEachCommand(t *testing.T) {
	l, s := newOrders(t, sealed, model.Init("new"), payStep)
	var seen writingObserver
	Observe(s, &seen)
	pay := stepCommand(key1, "pay", "paid", &statev1.Step{})
	l.Entry(pay, initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}), pay)
	if want := fmt.Sprint(`entry, commands, "" 0, "order" 1, "order" 2, end `, l.Index); seen.String() != want {
		t.Errorf("got %s, want %s", seen.String(), want)
	}
}

// storedTills returns a shard whose store has the instances a and b.
func storedTills(t *testing.T, rest string) (*tills, *faultyStore) {
	store := &faultyStore{Memory: kv.NewMemory()}
	w := &tills{s: mustOpen(t, store, 1<<20)}
	w.log = newLog(t, w.s)
	w.catalog, w.c = newFormed(t, 1)
	w.apply(rest)
	w.begin("a", "put 1")
	w.begin("b", "put 2", "lock", "end")
	mustCheckpoint(t, w.s)
	return w, store
}

// searchAll returns the results of all searches that go through the classes of the store.
func searchAll(s *Shard, now time.Time) string {
	due, next := s.Due(now, 10)
	text := fmt.Sprintln(due, next, s.Unreported(now, nil), s.CountStates("default", ""), s.Doubts("default", ""))
	for _, only := range []Only{{}, {Unfinished: true}, {Overdue: true}} {
		byID, _, _ := s.Search("default", "", "", "", only, 10)
		byTime, _, _ := s.Latest("default", "", "", only, Place{}, 10)
		for _, c := range append(byID, byTime...) {
			text += c.Key.ID
		}
		text += "\n"
	}
	return text
}

// Until the next checkpoint, the store has the classes of a version that was dropped.
func TestSearchesAfterAStoredVersionIsDropped(t *testing.T) {
	for name, deadline := range map[string]string{
		"timeout": "transition_timeout: 1h\n",
		"prune":   "prune_timeout: 1h\nprunable_states: all\n",
		"rule":    withRules(lockSoon),
	} {
		t.Run(name, func(t *testing.T) {
			rest := tillEnded + byName + deadline
			w, _ := storedTills(t, rest)
			old := w.newest
			w.Do(deleteCommand(machine.Key{Namespace: "default", ID: "b"}, &statev1.DeleteInstance{}))
			w.migrate("  - {from: open, action: count, to: open}\n" + rest)
			w.Now = w.Now.Add(48 * time.Hour) // the tombstone of b expires
			w.Do(ackCommand(w.s.LastOutbox()))
			if !w.Do(dropCommand(old)).(*DropResult).Dropped {
				t.Fatal("the old version is still needed")
			}
			due, _ := w.s.Due(w.Now, 10)
			if len(due) != 1 || w.s.Err() != nil {
				t.Fatalf("%v is due, want the instance a; error: %v", due, w.s.Err())
			}
			got, want := searchAll(w.s, w.Now), searchAll(restored(t, w.s), w.Now)
			if got != want || w.s.Err() != nil {
				t.Errorf("the searches find\n%swant\n%serror: %v", got, want, w.s.Err())
			}
		})
	}
}

// A seal brings a dropped version back without its definition, once the note of the drop has expired.
func TestSearchesAfterADroppedVersionGetsAMode(t *testing.T) {
	rest := tillEnded + byName + "transition_timeout: 1h\n"
	w, _ := storedTills(t, rest)
	old := w.newest
	w.Do(deleteCommand(machine.Key{Namespace: "default", ID: "b"}, &statev1.DeleteInstance{}))
	w.migrate(rest + "description: next\n")
	for _, key := range []machine.SpecKey{old, orderKey} {
		w.Now = w.Now.Add(48 * time.Hour)
		w.Do(dropCommand(key))
	}
	w.Do(modeCommand(old, sealed, 2, 0))
	status, known := w.s.Spec(old)
	w.want("known, installed, dropped", []bool{known, status.Installed, status.Dropped}, "[true false false]")
	w.want("searches", searchAll(w.s, w.Now), searchAll(restored(t, w.s), w.Now))
	w.want("error", w.s.Err(), "<nil>")
}

func plantedBug() { panic("planted") }

func TestABugInTheSearchForDeadlinesHasItsStack(t *testing.T) {
	w, store := storedTills(t, tillEnded+byName+"transition_timeout: 1h\n")
	store.afterScan = plantedBug
	w.s.Due(w.Now.Add(2*time.Hour), 10)
	err := w.s.Err()
	if !errors.Is(err, bug.Err) || !strings.Contains(err.Error(), "plantedBug") {
		t.Fatalf("the error is %v, want a bug with its stack", err)
	}
	if strings.Contains(err.Error(), "cannot be read") {
		t.Errorf("the error blames the store: %v", err)
	}
}

func TestABugInAListFailsOnlyItsRequest(t *testing.T) {
	w, store := storedTills(t, tillEnded+byName)
	store.afterScan = plantedBug
	p := panics.Catch(func() { w.s.List("default", "", "", "", 10) })
	if p == nil || !strings.Contains(string(p.Stack), "plantedBug") {
		t.Fatalf("the request got %v, want the panic with its stack", p)
	}
	w.begin("c")
	list, _, _ := w.s.List("default", "", "", "", 10)
	if len(list) != 3 || w.s.Err() != nil {
		t.Errorf("the next list has %d of 3 instances; error: %v", len(list), w.s.Err())
	}
}

func TestANewerStoreIsNotMalformed(t *testing.T) {
	_, store := storedTills(t, tillEnded+byName)
	err := new(recordstore.StoreMetadata).Load(store, string([]byte{recordstore.StoreFormat + 1}))
	if !errors.Is(err, feature.ErrNewer) {
		t.Errorf("the error is %v", err)
	}
}

func TestARuleOfALaterReleaseHaltsTheReplica(t *testing.T) {
	key := machine.SpecKey{Namespace: "default", Name: "wallet", Version: 1}
	ways := map[string]func(*typesv1.Specification) error{
		"installed in a shard": func(s *typesv1.Specification) error {
			_, err := NewShard().Apply(1, machinetest.Encode(t, base, installCommand(key, machinetest.RawInline(t, content(s)), typesv1.ModelMode_MODEL_MODE_LEARNING, 1)))
			return err
		},
		"restored into a shard": func(s *typesv1.Specification) error {
			_, err := NewShard().Apply(1, machinetest.Encode(t, base, machinetest.RestoreRecordCommand(t, &statev1.Record{Kind: &statev1.Record_Spec{Spec: &statev1.SpecRecord{Specification: s}}})))
			return err
		},
		"in the copy of a shard": func(s *typesv1.Specification) error {
			later := NewShard()
			later.judge.Specs[key] = judge.NewSpecVersionState(key)
			later.judge.Specs[key].Define(s)
			return NewShard().Restore(machinetest.CopyOf(t, later.Snapshot()))
		},
	}
	machinetest.CheckLaterRulesHalt(t, ways)
}

// slowly returns the same entry in an encoding that only the generated code decodes: the time comes once more, after
// the commands.
func slowly(data []byte, at time.Time) []byte {
	data = protowire.AppendTag(bytes.Clone(data), 2, protowire.VarintType)
	return protowire.AppendVarint(data, uint64(at.UnixNano()))
}

// plainEntry has commands of several kinds, most of which are decoded directly.
func plainEntry(t testing.TB) []byte {
	step := stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: "r", ExpectedSeq: 2, EventTime: -5, Incarnation: 1 << 40})
	step.Principal = "someone"
	return machinetest.Encode(t, base, step, stepCommand(key2, "päy", "", &statev1.Step{}), initCommand(key1, &statev1.InitInstance{Spec: "order"}),
		stepCommand(key2, "pay", "", &statev1.Step{After: []string{"r"}}), machinetest.LeadCommand(3))
}

// TestDecoder: the decoder decodes what a leader writes, and leaves to the generated code what it must not judge.
func TestDecoder(t *testing.T) {
	plain, step := plainEntry(t), machinetest.Marshal(t, stepCommand(key1, "pay", "paid", &statev1.Step{}))
	command := func(raw []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, 3, protowire.BytesType), raw)
	}
	unknownField := protowire.AppendVarint(protowire.AppendTag(nil, 999, protowire.VarintType), 1)
	for name, c := range map[string]struct {
		data  []byte
		quick bool
	}{
		"plain":                       {plain, true},
		"without commands":            {nil, true},
		"another order":               {slowly(plain, base), false},
		"a newer level":               {machinetest.Marshal(t, &statev1.Entry{FeatureLevel: feature.Newest + 1}), false},
		"an unknown field":            {append(bytes.Clone(plain), unknownField...), false},
		"an unknown field in a step":  {command(append(bytes.Clone(step), unknownField...)), false},
		"no command":                  {command(nil), false},
		"two commands in one":         {command(append(bytes.Clone(step), step...)), true},
		"a command of the catalog":    {machinetest.Encode(t, base, machinetest.RegisterCommand(&statev1.Node{Id: "n"})), false},
		"cut off":                     {plain[:len(plain)-1], false},
		"a name that is no valid one": {command(bytes.ReplaceAll(step, []byte("paid"), []byte("pa\xffd"))), false},
	} {
		if got := machine.DecodeQuickly(new(machine.EntryDecoder), c.data, shardCommandHandler{}) != nil; got != c.quick {
			t.Errorf("%s: decoded directly: %t", name, got)
		}
	}
}

// fullStep has every field that the decoder reads by hand.
func fullStep() *statev1.Command {
	step := protofill.All(&statev1.Step{})
	step.After, step.Observation.Refused, step.Observation.NoMemory = nil, "", ""
	step.Observation.Reading.OtherSources = typesv1.OtherSources_OTHER_SOURCES_BEHIND
	return &statev1.Command{Principal: "someone", Kind: &statev1.Command_Step{Step: step}}
}

// The decoder reads every usual field of a step by hand, and nothing of one entry is left in the next.
func TestDecoderKnowsEveryField(t *testing.T) {
	var d machine.EntryDecoder
	var reused *statev1.Command
	for _, want := range []*statev1.Command{fullStep(), stepCommand(key1, "pay", "", &statev1.Step{Observation: &statev1.Observation{}}), fullStep()} {
		got := d.Decode(machinetest.Encode(t, base, want)).GetCommands()
		if len(got) != 1 || !proto.Equal(got[0], want) {
			t.Fatalf("got %v, want %v", got, want)
		}
		if reused = cmp.Or(reused, got[0]); got[0] != reused {
			t.Errorf("%v has taken the slow way", want)
		}
	}
}

// A snapshot writes reports as they are kept. That must be the encoding that the hash of a state has always had.
func TestKeptReportsHaveTheEncodingOfSnapshots(t *testing.T) {
	log, report := reports.New(), protofill.All(&statev1.ReportRecord{})
	report.Kind = typesv1.ReportKind_REPORT_KIND_DEVIATION
	log.Restore(report)
	var got []byte
	err := log.EachEncoded(func(r *statev1.ReportRecord) (err error) {
		got, err = proto.MarshalOptions{Deterministic: true}.Marshal(r)
		return err
	})
	if want, _ := (proto.MarshalOptions{Deterministic: true}).Marshal(report); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x (%v)", got, want, err)
	}
}

// FuzzDecoder: an entry that the decoder decodes directly is valid, and has the messages of the generated code.
func FuzzDecoder(f *testing.F) {
	f.Add(plainEntry(f))
	f.Add(machinetest.Encode(f, base, fullStep()))
	f.Add(slowly(plainEntry(f), base))
	f.Add(machinetest.Encode(f, base, stepCommand(key1, "", "", &statev1.Step{}), stepCommand(machine.Key{}, "a", "b", &statev1.Step{EventTime: 1})))
	var d machine.EntryDecoder // it must not confuse the entries
	f.Fuzz(func(t *testing.T, data []byte) {
		got := machine.DecodeQuickly(&d, data, shardCommandHandler{})
		if got == nil {
			return
		}
		want, err := machine.DecodeGenerated(data, shardCommandHandler{})
		if err != nil || !proto.Equal(want, got) {
			t.Errorf("got %v, want %v (%v)", got, want, err)
		}
	})
}

// trio has three copies of a shard. The first decodes entries directly, the second with the generated code. The second
// also packs every record that did not change in the last two entries. No caller waits for the results of the third.
type trio struct {
	*rapid.T
	t        *testing.T
	machines [3]*Shard
	index    uint64
	now      time.Time
}

// entry applies commands to the copies, and compares their results and states.
func (m *trio) entry(cmds ...*statev1.Command) {
	m.index++
	data := machinetest.Encode(m.t, m.now, cmds...)
	results, err := m.machines[0].Apply(m.index, data)
	slow, errSlow := m.machines[1].Apply(m.index, slowly(data, m.now))
	unread, errUnread := m.machines[2].ApplyUnread(m.index, data)
	if err != nil || errSlow != nil || errUnread != nil {
		m.Fatalf("entry %d: %v, %v, %v", m.index, err, errSlow, errUnread)
	}
	for i, res := range results {
		want := describe(res)
		if got := describe(slow[i]); got != want {
			m.Fatalf("entry %d, command %d: %s, by the generated code %s", m.index, i, want, got)
		}
		if _, step := res.Value.(*StepResult); step {
			want = describe(machine.Result{})
		}
		if got := describe(unread[i]); got != want {
			m.Fatalf("entry %d, command %d: unread %s, want %s", m.index, i, got, want)
		}
	}
	if rapid.IntRange(0, 2).Draw(m.T, "compare") > 0 {
		return // a snapshot makes the next step copy the record
	}
	want := machinetest.Dump(m.t, m.machines[0])
	if !bytes.Equal(want, machinetest.Dump(m.t, m.machines[1])) || !bytes.Equal(want, machinetest.Dump(m.t, m.machines[2])) {
		m.Fatalf("entry %d: the states differ", m.index)
	}
}

// request returns a command of a client. Steps may name causes that come later or never.
func (m *trio) request() *statev1.Command {
	id := func(label string) string {
		n := rapid.IntRange(-1, 15).Draw(m.T, label)
		if n < 0 {
			return ""
		} else if n%2 == 0 {
			return machinetest.Numbered("r", n)
		}
		return machinetest.RequestID(base, n)
	}
	key := rapid.SampledFrom([]machine.Key{key1, key2}).Draw(m.T, "key")
	switch rapid.IntRange(0, 9).Draw(m.T, "kind") {
	case 0, 1:
		return initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id("id")})
	case 2:
		return deleteCommand(key, &statev1.DeleteInstance{RequestId: id("id")})
	}
	c := &statev1.Step{RequestId: id("id"), EventTime: int64(rapid.IntRange(-1, 1).Draw(m.T, "event"))}
	for range rapid.IntRange(-2, 2).Draw(m.T, "causes") {
		after := id("after")
		if after == "" {
			after = spec.Initialisation
		}
		c.After = append(c.After, after)
	}
	t := rapid.SampledFrom(machinetest.Order().GetTransitions()).Draw(m.T, "transition")
	return stepCommand(key, t.GetAction(), rapid.SampledFrom([]string{t.GetTo(), ""}).Draw(m.T, "to"), c)
}

// TestCopiesAgree: however a shard decodes an entry, and whether a caller waits for the results or not, the state and
// the results are the same. And a snapshot does not change when the shard goes on.
func TestCopiesAgree(t *testing.T) {
	long.Checks(t, 30)
	rapid.Check(t, func(rt *rapid.T) {
		m := &trio{T: rt, t: t, machines: [3]*Shard{NewShard(), NewShard(), NewShard()}, now: base}
		m.machines[1].SetCacheBytes(0)
		def := machinetest.Order()
		withDeadlines(def, rapid.IntRange(0, 3).Draw(rt, "deadlines"))
		mode := learning
		if rapid.Bool().Draw(rt, "sealed") {
			mode = sealed
		}
		m.entry(installCommand(orderKey, machinetest.Inline(t, content(def, model.Init("new"), payStep)), mode, 1))
		pinned, want := m.machines[0].Snapshot(), machinetest.Dump(t, m.machines[0])
		for range rapid.IntRange(1, 30).Draw(rt, "entries") {
			m.now = m.now.Add(rapid.SampledFrom([]time.Duration{0, time.Second, time.Hour}).Draw(rt, "time"))
			var cmds []*statev1.Command
			for range rapid.IntRange(1, 5).Draw(rt, "commands") {
				cmds = append(cmds, m.request())
			}
			due, _ := m.machines[0].Due(m.now, 2)
			for _, d := range due {
				cmds = append(cmds, d.Command())
			}
			for _, c := range m.machines[0].Cases(machine.StepRef{}, 1) {
				cmds = append(cmds, verdictCommand(c.Ref, &typesv1.Judgement{Verdict: still, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
			}
			m.entry(cmds...)
			if rapid.IntRange(0, 3).Draw(rt, "pin") == 0 {
				checkPinned(rt, pinned, want)
				pinned, want = m.machines[0].Snapshot(), machinetest.Dump(t, m.machines[0])
			}
		}
		checkPinned(rt, pinned, want)
		want = machinetest.Dump(t, m.machines[0])
		if !bytes.Equal(want, machinetest.Dump(t, m.machines[1])) || !bytes.Equal(want, machinetest.Dump(t, m.machines[2])) {
			rt.Fatal("the states differ at the end")
		}
	})
}

func checkPinned(rt *rapid.T, pinned machine.Snapshot, want []byte) {
	var got bytes.Buffer
	if _, err := pinned.WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
		rt.Fatalf("the snapshot at %d changed (%v)", pinned.Index(), err)
	}
	pinned.Release()
}

func TestEveryFieldOfAStepIsDecoded(t *testing.T) {
	full := filled.All(&statev1.Step{})
	full.After = nil // which would leave the step to package proto
	s := NewShard()
	for _, want := range []*statev1.Step{full, {Key: &statev1.Key{Id: "nothing of the step before"}}} {
		entry, err := machine.DecodeEntry(&s.machine.Decoder, machinetest.Encode(t, base, &statev1.Command{Kind: &statev1.Command_Step{Step: want}}), shardCommandHandler{})
		if err != nil || !proto.Equal(entry.Commands[0].GetStep(), want) {
			t.Errorf("got %v, %v; want %v", entry, err, want)
		}
	}
}

// large returns a payload that is sent in chunks.
func large(t testing.TB) (*statev1.Payload, []*statev1.StageChunk) {
	t.Helper()
	c := content(machinetest.Order())
	c.Model.Version = 1
	for i := range 4000 {
		c.Model.Transitions = append(c.Model.Transitions, &statev1.VersionedTransition{
			Transition: &typesv1.Transition{From: machinetest.Numbered("state-with-a-long-name-", i), Action: "go", To: machinetest.Numbered("state-with-a-long-name-", i+1)}, Version: 1,
		})
	}
	p, chunks, err := machine.NewPayload(c)
	if err != nil || len(chunks) < 2 {
		t.Fatalf("%d chunks, %v", len(chunks), err)
	}
	return p, chunks
}

func (l *log) stage(chunks ...*statev1.StageChunk) {
	l.Helper()
	for _, c := range chunks {
		l.Do(machinetest.ChunkCommand(c))
	}
}

func TestUpload(t *testing.T) {
	p, chunks := large(t)
	install := installCommand(orderKey, p, learning, 1)
	incomplete := typesv1.Reason_REASON_UPLOAD_INCOMPLETE
	installed := func(t *testing.T, s *Shard) {
		t.Helper()
		if e, found := s.Evidence(orderKey, 1, 0); !found || len(e.Model) != 4000 || !proto.Equal(e.Definition, machinetest.Order()) {
			t.Fatalf("found=%t with %d transitions of %v", found, len(e.Model), e.Definition)
		}
	}

	t.Run("in any order, each chunk any number of times", func(t *testing.T) {
		l, s := newShardLog(t)
		backwards := slices.Clone(chunks)
		slices.Reverse(backwards)
		l.stage(append(backwards, chunks[0])...)
		l.Do(install)
		installed(t, s)
	})
	t.Run("the command again, since its answer was lost", func(t *testing.T) {
		l, s := newShardLog(t)
		l.stage(chunks...)
		l.Do(install)
		l.Do(install)
		installed(t, s)
	})
	t.Run("with its command in one entry", func(t *testing.T) {
		l, s := newShardLog(t)
		var cmds []*statev1.Command
		for _, c := range chunks {
			cmds = append(cmds, machinetest.ChunkCommand(c))
		}
		for i, res := range l.Entry(append(cmds, install)...) {
			if res.Err != nil {
				t.Fatalf("command %d: %v", i, res.Err)
			}
		}
		installed(t, s)
	})
	t.Run("missing chunk", func(t *testing.T) {
		l, s := newShardLog(t)
		l.Refused(incomplete, install)
		l.stage(chunks[0])
		l.Refused(incomplete, install)
		l.stage(chunks[1:]...)
		l.Do(install)
		installed(t, s)
	})
	t.Run("damaged chunk", func(t *testing.T) {
		l, s := newShardLog(t)
		bad := proto.CloneOf(chunks[0])
		bad.Data[100] ^= 1
		l.stage(bad)
		l.stage(chunks...) // the first one counts
		if err := l.Refused(incomplete, install); !strings.Contains(err.Message, "damaged") {
			t.Fatalf("got %q", err.Message)
		}
		l.stage(chunks...)
		l.Do(install)
		installed(t, s)
	})
	t.Run("another cut of the same payload begins anew", func(t *testing.T) {
		l, s := newShardLog(t)
		l.stage(chunks[0])
		var data []byte
		for _, c := range chunks {
			data = append(data, c.GetData()...)
		}
		pieces := slices.Collect(slices.Chunk(data, 50_000))
		for i, piece := range pieces {
			l.stage(&statev1.StageChunk{UploadId: chunks[0].GetUploadId(), Index: uint32(i), Count: uint32(len(pieces)), Data: piece})
		}
		l.Do(install)
		installed(t, s)
	})
	t.Run("expired", func(t *testing.T) {
		l, s := newShardLog(t)
		l.stage(chunks...)
		l.Now = l.Now.Add(machine.UploadExpiry)
		l.Do(machinetest.LeadCommand(1))
		if s.machine.Stage.Len() != 1 {
			t.Fatal("gone too early")
		}
		l.Now = l.Now.Add(time.Nanosecond)
		l.Refused(incomplete, install)
		if s.machine.Stage.Len() != 0 {
			t.Fatal("still there")
		}
	})
	t.Run("restored in between", func(t *testing.T) {
		l, s := newShardLog(t)
		l.stage(chunks[:2]...)
		if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
			t.Fatal(err)
		}
		l.stage(chunks[2:]...)
		l.Do(install)
		installed(t, s)
	})
}

func TestUploadRefusals(t *testing.T) {
	id := make([]byte, sha256.Size)
	invalid, above := typesv1.Reason_REASON_INVALID_ARGUMENT, typesv1.Reason_REASON_LIMIT_EXCEEDED
	l, s := newShardLog(t)
	for name, c := range map[string]struct {
		chunk  *statev1.StageChunk
		reason typesv1.Reason
	}{
		"id":            {&statev1.StageChunk{UploadId: id[:31], Count: 1, Data: id}, invalid},
		"no chunks":     {&statev1.StageChunk{UploadId: id, Data: id}, invalid},
		"too many":      {&statev1.StageChunk{UploadId: id, Count: machine.MaxChunks + 1, Data: id}, invalid},
		"beyond":        {&statev1.StageChunk{UploadId: id, Count: 2, Index: 2, Data: id}, invalid},
		"empty":         {&statev1.StageChunk{UploadId: id, Count: 2}, invalid},
		"chunk's limit": {&statev1.StageChunk{UploadId: id, Count: 2, Data: make([]byte, machine.MaxChunkBytes+1)}, above},
	} {
		t.Run(name, func(t *testing.T) { l.Refused(c.reason, machinetest.ChunkCommand(c.chunk)) })
	}
	chunk := make([]byte, machine.MaxChunkBytes)
	for i := range machine.MaxUploadBytes / machine.MaxChunkBytes {
		l.stage(&statev1.StageChunk{UploadId: id, Count: machine.MaxChunks, Index: uint32(i), Data: chunk})
	}
	size, _ := s.machine.Stage.Size(id)
	l.Refused(above, machinetest.ChunkCommand(&statev1.StageChunk{UploadId: id, Count: machine.MaxChunks, Index: machine.MaxChunks - 1, Data: id}))
	if now, ok := s.machine.Stage.Size(id); !ok || now != size || size != machine.MaxUploadBytes {
		t.Errorf("the refused chunk changed the upload of %d bytes: it has %d", size, now)
	}

	l.Refused(invalid, installCommand(orderKey, nil, learning, 1))
	l.Refused(invalid, installCommand(orderKey, &statev1.Payload{Source: &statev1.Payload_Inline{Inline: []byte{0xff}}}, learning, 1))
}

func TestUploadsMakeRoom(t *testing.T) {
	upload := func(i, count, index int) *statev1.StageChunk {
		id := sha256.Sum256([]byte{byte(i)})
		return &statev1.StageChunk{UploadId: id[:], Count: uint32(count), Index: uint32(index), Data: []byte{1}}
	}
	l, s := newShardLog(t)
	have := func(i int) bool {
		_, ok := s.machine.Stage.Size(upload(i, 1, 0).GetUploadId())
		return ok
	}
	for i := range machine.MaxUploads {
		l.Now = l.Now.Add(time.Second)
		l.stage(upload(i, 1+i%2, 0)) // every other one is complete
	}
	l.stage(upload(100, 2, 0))
	if have(0) || !have(1) || !have(2) || s.machine.Stage.Len() != machine.MaxUploads {
		t.Fatalf("not the oldest complete upload has gone, of now %d", s.machine.Stage.Len())
	}
	for i := range machine.MaxUploads/2 - 1 {
		l.stage(upload(101+i, 2, 0))
	}
	before := machinetest.Body(t, s)
	l.Refused(typesv1.Reason_REASON_QUEUE_FULL, machinetest.ChunkCommand(upload(99, 1, 0)))
	if machinetest.Body(t, s) != before {
		t.Error("the refused upload changed the others")
	}
	l.stage(upload(1, 2, 1)) // one that is there goes on
}

func TestUploadsMakeRoomInBytes(t *testing.T) {
	long.InGate(t)
	const whole = machine.MaxUploadBytes / machine.MaxChunkBytes
	l, s := newShardLog(t)
	data := make([]byte, machine.MaxChunkBytes)
	fill := func(i, count int) (last machine.Result) {
		id := sha256.Sum256([]byte{byte(i)})
		for k := range whole {
			if last = l.Entry(machinetest.ChunkCommand(&statev1.StageChunk{UploadId: id[:], Count: uint32(count), Index: uint32(k), Data: data}))[0]; last.Err != nil {
				return last
			}
		}
		return last
	}
	first := sha256.Sum256([]byte{1})
	for i, count := range []int{whole, whole + 1, whole + 1, whole + 1, whole + 1} {
		if res := fill(1+i, count); res.Err != nil {
			t.Fatalf("upload %d: %v", i, res.Err)
		}
	}
	if _, ok := s.machine.Stage.Size(first[:]); ok || s.machine.Stage.Len() != 4 {
		t.Fatalf("the complete one has not made room: %d uploads", s.machine.Stage.Len())
	}
	if res := fill(9, whole); refusal.ReasonOf(machinetest.AsErr(res)) != typesv1.Reason_REASON_QUEUE_FULL {
		t.Fatalf("got %+v", res)
	}
}

// The largest specification with the largest model must fit in an upload.
func TestLargestPayloadFits(t *testing.T) {
	name := func(i int) string {
		n := machinetest.Numbered("s", i)
		return n + strings.Repeat("x", spec.MaxNameBytes-len(n))
	}
	c := content(machinetest.Order())
	for i := range spec.MaxTransitions {
		c.Specification.Transitions = append(c.Specification.Transitions, &typesv1.Transition{From: name(i), Action: name(i), To: name(i + 1)})
	}
	for i := range spec.MaxModelTransitions {
		c.Model.Transitions = append(c.Model.Transitions, &statev1.VersionedTransition{Transition: &typesv1.Transition{From: name(i), Action: name(i), To: name(i + 1)}, Version: uint64(i)})
	}
	if _, chunks, err := machine.NewPayload(c); err != nil || len(chunks) > machine.MaxChunks {
		t.Fatalf("%d chunks, %v", len(chunks), err)
	}
}

func TestPayloadLeavesOutWhatIsUnknown(t *testing.T) {
	unknown := []byte{0xf8, 0x3f, 1} // field 1023
	def := machinetest.Order()
	def.ProtoReflect().SetUnknown(unknown)
	def.Transitions[0].ProtoReflect().SetUnknown(unknown)
	l, s := newShardLog(t)
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(def, model.Init("new"))), learning, 1))
	if e, _ := s.Evidence(orderKey, 1, 0); !proto.Equal(e.Definition, machinetest.Order()) {
		t.Fatalf("got %v", e.Definition)
	}
	def.OnMissingModel = 77
	if _, _, err := machine.NewPayload(def); refusal.ReasonOf(err) != typesv1.Reason_REASON_INVALID_ARGUMENT {
		t.Fatalf("got %v", err)
	}
	if _, _, err := machine.NewPayload(&typesv1.Specification{Name: strings.Repeat("a", machine.MaxUploadBytes+1)}); refusal.ReasonOf(err) != typesv1.Reason_REASON_LIMIT_EXCEEDED {
		t.Fatalf("got %v", err)
	}
}
