package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const day = 24 * time.Hour

// idAt returns the nth UUIDv7 of a time.
func idAt(at time.Time, n int) string {
	var id uuid.UUID
	binary.BigEndian.PutUint64(id[:], uint64(at.UnixMilli())<<16|0x7000)
	binary.BigEndian.PutUint64(id[8:], 1<<63|uint64(n))
	return id.String()
}

func (c *machines) delete(id, request string) machine.Result {
	return c.on(id, machine.SpecKey{}, &statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{Key: keyOf(id), RequestId: request}}})
}

// erase erases an instance on every shard. The time serves as the number of the erasure.
func (c *machines) erase(id string) {
	erasure := &statev1.Erasure{Number: uint64(c.now.UnixMilli()), Namespace: "default", Instances: []*statev1.ErasedInstance{{Id: id}}}
	for i := range c.shards {
		c.must(uint32(i+1), &statev1.Command{Kind: &statev1.Command_Erase{Erase: erasure}})
	}
}

// idle lets time pass, and has every shard apply an entry, in which it forgets what is too old.
func (c *machines) idle(d time.Duration) {
	c.now = c.now.Add(d)
	for i := range c.shards {
		c.must(uint32(i+1), &statev1.Command{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{}}})
	}
}

// appliedAnew reports whether a request had an effect, in place of its first answer or a refusal.
func appliedAnew(res machine.Result) bool {
	return res.Err == nil && !res.Value.(*fsm.StepResult).Duplicate
}

// Instances begin and end before and while the clocks are ahead, by programs whose clocks are right, a little fast, or as wrong as
// those of the servers. After a reset of the time, no retry begins an instance again, however late it comes.
func TestAResetAppliesNoRequestTwice(t *testing.T) {
	long.InGate(t)
	restored, refused := 0, 0
	rapid.Check(t, func(rt *rapid.T) {
		level := rapid.SampledFrom([]uint32{feature.ResetTime - 1, feature.ResetTime, feature.ResetTime}).Draw(rt, "level")
		old := machinesOfLevel(t, 2, start, level)
		spec := old.introduce("order", true)
		old.idle(0)
		requests := map[string]string{}
		var ahead time.Duration
		work := func() {
			for range rapid.IntRange(1, 4).Draw(rt, "instances") {
				id := fmt.Sprint("i", len(requests))
				skew := rapid.SampledFrom([]time.Duration{0, 0, time.Hour, -ahead}).Draw(rt, "skew")
				request := idAt(old.now.Add(skew), len(requests))
				if old.begin(spec, id, request).Err != nil {
					continue
				}
				requests[id] = request
				if rapid.Bool().Draw(rt, "ends") {
					old.delete(id, idAt(old.now, 0))
				}
				old.idle(rapid.SampledFrom([]time.Duration{time.Second, time.Second, 2 * time.Hour, 2 * day}).Draw(rt, "pause"))
			}
		}
		work()
		ahead = rapid.SampledFrom([]time.Duration{time.Hour, 3 * day, 20 * day}).Draw(rt, "ahead")
		old.idle(ahead)
		work()

		dir := Dir(t.TempDir())
		next := newMachines(t, 3, old.now.Add(-ahead))
		_, err := Restore(t.Context(), next, dir, take(t, old, dir).Name, RestoreOptions{Progress: silent, ResetTime: true})
		if err != nil && strings.Contains(err.Error(), "applied twice") {
			refused++
			return
		} else if err != nil {
			rt.Fatal(err)
		}
		restored++
		next.work()
		if res := next.begin(spec, "fresh", idAt(next.now.Add(time.Millisecond), 0)); !appliedAnew(res) {
			rt.Fatalf("a new request: %+v", res)
		}
		for i := range len(requests) {
			next.delete(fmt.Sprint("i", i), idAt(next.now, 0))
		}
		for range 50 {
			for id, request := range requests {
				if appliedAnew(next.begin(spec, id, request)) {
					rt.Fatalf("at %v, the request that began %s is applied again", next.now, id)
				}
			}
			next.idle(12 * time.Hour)
		}
		next.checkReplicas()
	})
	if restored == 0 || refused == 0 {
		t.Errorf("%d backups were restored and %d refused: the test needs both", restored, refused)
	}
}

func TestWhenATimeIsReset(t *testing.T) {
	const before = feature.ResetTime - 1
	for _, c := range []struct {
		name           string
		from           uint32
		targetIsAhead  bool
		opts           RestoreOptions
		fails, warns   string
		takesNewWrites bool
	}{
		{name: "asked", from: feature.ResetTime, opts: RestoreOptions{ResetTime: true}, takesNewWrites: true},
		{name: "not asked", from: feature.ResetTime, warns: "--reset-time"},
		{name: "old backup", from: before, opts: RestoreOptions{ResetTime: true}, fails: "--force"},
		{name: "old backup, forced", from: before, opts: RestoreOptions{ResetTime: true, Force: true}, warns: "twice", takesNewWrites: true},
		{name: "cluster ahead", from: feature.ResetTime, targetIsAhead: true, opts: RestoreOptions{ResetTime: true}, fails: "empty data directories"},
	} {
		t.Run(c.name, func(t *testing.T) {
			old := machinesOfLevel(t, 1, start, c.from)
			spec := old.introduce("order", true)
			old.begin(spec, "i", "init")
			old.idle(3 * day)
			next := newMachines(t, 1, start.Add(time.Hour))
			if c.targetIsAhead {
				next.now = start
			}
			dir, warned := Dir(t.TempDir()), ""
			c.opts.StepsLost = true // or else an old backup has another warning
			c.opts.Progress, c.opts.Warn = silent, func(text string) { warned += text }
			_, err := Restore(t.Context(), next, dir, take(t, old, dir).Name, c.opts)
			if (err != nil) != (c.fails != "") || err != nil && !strings.Contains(err.Error(), c.fails) {
				t.Fatalf("the error is %v, want %q", err, c.fails)
			}
			if (warned != "") != (c.warns != "") || !strings.Contains(warned, c.warns) {
				t.Errorf("the warning is %q, want %q", warned, c.warns)
			}
			if err == nil && appliedAnew(next.begin(spec, "new", idAt(next.now.Add(time.Second), 0))) != c.takesNewWrites {
				t.Errorf("whether a new request is applied should be %t", c.takesNewWrites)
			}
		})
	}
}

func TestAResetMovesSeriesAndHolds(t *testing.T) {
	now := int64(100 * time.Hour)
	tally := func(minutes, hours []uint32) *statev1.Record {
		return &statev1.Record{Kind: &statev1.Record_Tally{Tally: &statev1.TallyRecord{Tallies: []*statev1.Tally{{Minutes: minutes, Hours: hours}}}}}
	}
	ledger := func(last int64, course ...int64) *statev1.Record {
		return &statev1.Record{Kind: &statev1.Record_Ledger{Ledger: &statev1.LedgerRecord{Course: course, First: &statev1.ReportRecord{Time: last, EventTime: now + 9}}}}
	}
	held := func(at int64) *statev1.Record {
		return &statev1.Record{Kind: &statev1.Record_Held{Held: &statev1.HeldRecord{Steps: []*statev1.HeldStepRecord{{Time: at, Until: at + 7}}}}}
	}
	counts := func(at int64) *statev1.Record {
		last := timestamppb.New(time.Unix(0, at))
		return &statev1.Record{Kind: &statev1.Record_Spec{Spec: &statev1.SpecRecord{RuleCounts: []*typesv1.RuleCounts{{LastViolationTime: last}}}}}
	}
	for _, c := range [][2]*statev1.Record{
		{tally([]uint32{5999, 1, 6000, 2, 9000, 4}, []uint32{99, 1, 150, 6}), tally([]uint32{5999, 1, 6000, 6}, []uint32{99, 1, 100, 6})},
		{ledger(now+5, 5999, 1, 8000, 2, 9000, 4), ledger(now, 5999, 1, 6000, 6)},
		{ledger(now - 5), ledger(now - 5)},
		{held(now + 50), held(now)},
		{held(now - 1), held(now - 1)},
		{counts(now + 1), counts(now)},
	} {
		(&timeReset{now: now}).record(c[0])
		if !proto.Equal(c[0], c[1]) {
			t.Errorf("got  %v\nwant %v", c[0], c[1])
		}
	}
}

// A new field that may hold a time must be added to logTimes, or be named here.
func TestAResetKnowsEveryTime(t *testing.T) {
	const (
		ownCode   = "course HeldStepRecord.time HeldStepRecord.until last_violation_time last_unchecked_time due event_due LostCommit.time "
		notOfLogs = "event_time first_event_time last_event_time quiet_until happened idle_due deadline expires_at Decision.until within again recovered commit_time held_nanos tolerance_nanos row_time fallback_time others_stored " +
			"repeated_at RepeatedRows.from RepeatedRows.until "
		requestIDs = "evicted_through ahead_times ErasedRequests.time "
		dropped    = "seal_deadline dropped_at "
		counts     = "ReleaseRecord.findings ImpactRecord.noted "
	)
	others := strings.Fields(ownCode + notOfLogs + requestIDs + dropped + counts)
	seen := map[protoreflect.Name]bool{"ShardHeader": true, "CatalogHeader": true, "StageRecord": true, "Change": true, "Duration": true, "Timestamp": true}
	var visit func(protoreflect.MessageDescriptor)
	visit = func(m protoreflect.MessageDescriptor) {
		if seen[m.Name()] {
			return
		}
		seen[m.Name()] = true
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			mayBeTime := f.Kind() == protoreflect.Int64Kind || f.Kind() == protoreflect.Sint64Kind
			if f.Message() != nil {
				mayBeTime = f.Message().Name() == "Timestamp"
				visit(f.Message())
			}
			full := fmt.Sprint(m.Name(), ".", f.Name())
			known := slices.Contains(logTimes[m.Name()], f.Name()) || slices.Contains(others, full) || slices.Contains(others, string(f.Name()))
			if mayBeTime && !known {
				t.Errorf("a reset of the time does not know the field %s", full)
			}
		}
	}
	visit((&statev1.Record{}).ProtoReflect().Descriptor())
	for name := range logTimes {
		if !seen[name] {
			t.Errorf("no record has the message %s", name)
		}
	}
}

// A new kind of record must be restored, or be left out with a reason.
func TestARestoreKnowsEveryRecord(t *testing.T) {
	kinds := (&statev1.Record{}).ProtoReflect().Descriptor().Fields()
	for i := range kinds.Len() {
		rec := &statev1.Record{}
		rec.ProtoReflect().Mutable(kinds.Get(i))
		ofShard := (&shardReader{content: newContent()}).read(rec)
		ofCatalog := (&catalogReader{content: newContent(), current: &version{}}).read(rec)
		if errors.Is(ofShard, errUnknownRecord) && errors.Is(ofCatalog, errUnknownRecord) {
			t.Errorf("a restore does not know the record %s", kinds.Get(i).Name())
		}
	}
}

func TestARetryBringsNoErasedInstanceBackAfterARestore(t *testing.T) {
	old := newMachines(t, 2, start)
	spec := old.introduce("order", true)
	old.begin(spec, "i", "init")
	old.erase("i")
	dir := Dir(t.TempDir())
	next := newMachines(t, 3, old.now)
	mustRestore(t, next, dir, take(t, old, dir), RestoreOptions{})
	for name, c := range map[string]*machines{"old": old, "restored": next} {
		if res := c.begin(spec, "i", "init"); refusal.ReasonOf(asError(res)) != typesv1.Reason_REASON_OUTCOME_UNKNOWN {
			t.Errorf("the retry in the %s cluster: %+v", name, res)
		}
	}
}
