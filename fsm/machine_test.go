package fsm

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/stage"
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
	data, err := proto.Marshal(&statev1.SpecificationContent{Specification: with(odd, func(d *typesv1.Specification) { d.Name = strings.Repeat("n", 2*MaxChunkBytes) })})
	if err != nil {
		t.Fatal(err)
	}
	for i, piece := range slices.Collect(slices.Chunk(data, MaxChunkBytes)) {
		upload = append(upload, machinetest.ChunkCommand(&statev1.StageChunk{UploadId: sha(data), Index: uint32(i), Count: uint32((len(data) + MaxChunkBytes - 1) / MaxChunkBytes), Data: piece}))
	}
	odds := installCommand(SpecKey{Namespace: "default", Name: "odd", Version: 1}, &statev1.Payload{Source: &statev1.Payload_UploadId{UploadId: sha(data)}}, learning, 1)

	both := map[string][]byte{
		"no entry":       []byte("\xffnot an entry"),
		"truncated":      machinetest.Encode(t, base, step)[:10],
		"feature level":  machinetest.Marshal(t, &statev1.Entry{FeatureLevel: FeatureLevel + 1, Commands: []*statev1.Command{machinetest.LeadCommand(9)}}),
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
		"deep field":        machinetest.Encode(t, base, step, verdictCommand(StepRef{Key: key1, Incarnation: 2, Seq: 2}, stranger(&typesv1.Judgement{Verdict: not}))),
		"unknown verdict":   machinetest.Encode(t, base, step, verdictCommand(StepRef{Key: key1, Incarnation: 2, Seq: 2}, &typesv1.Judgement{Verdict: 99})),
		"unknown mode":      machinetest.Encode(t, base, step, modeCommand(orderKey, 99, 9, 0)),
		"inline payload":    machinetest.Encode(t, base, step, installCommand(SpecKey{Namespace: "default", Name: "odd", Version: 1}, machinetest.RawInline(t, &statev1.SpecificationContent{Specification: stranger(machinetest.Order())}), learning, 1)),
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
		if _, err := s.Apply(l.Index+1, machinetest.Encode(t, base.Add(stage.UploadExpiry+1), odds)); err != nil {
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
			cmds = append(cmds, deleteCommand(Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.DeleteInstance{RequestId: id}))
		}
		return cmds
	}
	l.Entry(deletes(many, "d")...)
	l.Now = l.Now.Add(DedupeWindow)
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
	err := Errorf(typesv1.Reason_REASON_SEQUENCE_MISMATCH, "seq %d", 7)
	err.CurrentSeq, err.Shard, err.LeaderID, err.LeaderAddress = 6, 3, "n1", "a:1"
	again := ErrorFromDetail(err.Detail())
	if *again != *err || !err.NotApplied || err.Error() != "seq 7" {
		t.Errorf("got %+v for %+v", again, err)
	}
	if ErrorFromDetail(nil) != nil || ReasonOf(nil) != 0 || ReasonOf(ErrSnapshot) != 0 {
		t.Error("something out of nothing")
	}
	if !err.Is(&Error{Reason: err.Reason}) || err.Is(&Error{}) || err.Is(ErrSnapshot) {
		t.Error("Is compares something else than the reason")
	}
}
