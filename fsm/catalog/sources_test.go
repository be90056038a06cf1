package catalog

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// tills is a catalog with the specifications order and till.
type tills struct{ *forgetful }

func newTills(t *testing.T) *tills {
	l, c := newFormed(t, 1)
	def := machinetest.Order()
	def.Name = "till"
	l.Do(machinetest.IntroduceCommand("till", machinetest.Inline(t, &statev1.Introduction{Specification: def})))
	return &tills{&forgetful{l, c}}
}

// mark sets the watermark of a source of till, which then counts as running.
func (w *tills) mark(source string, until time.Time) {
	m := &statev1.Watermark{Namespace: "default", Spec: "till", Source: source, Until: until.UnixNano()}
	w.Do(&statev1.Command{Kind: &statev1.Command_SetWatermarks{SetWatermarks: &statev1.SetWatermarks{Set: []*statev1.Watermark{m}}}})
}

// memo returns whether the catalog has kept a memo, or the reason of its refusal.
func (w *tills) memo(spec, source, key string, revision uint64, content string) string {
	res := w.c.applyMemo(&statev1.SourceMemo{Namespace: "default", Source: source, Key: key, Specs: []string{spec}, Revision: revision, Content: []byte(content)})
	if res.Err != nil {
		return res.Err.Reason.String()
	}
	return fmt.Sprint(res.Value.(*Result).Changed)
}

func TestAMemoGivesWayOnlyToALaterOne(t *testing.T) {
	w := newTills(t)
	w.want("without a specification", w.memo("other", "orders", "db", 1, "a"), "REASON_SPECIFICATION_NOT_FOUND")
	w.want("the first", w.memo("till", "orders", "db", 5, "a"), "true")
	w.want("a repetition", w.memo("till", "orders", "db", 5, "a"), "true")
	w.want("a rival", w.memo("till", "orders", "db", 5, "b"), "false")
	w.want("an earlier one", w.memo("till", "orders", "db", 4, "c"), "false")
	w.want("a later one", w.memo("till", "orders", "db", 6, "d"), "true")
	w.want("another source", w.memo("till", "orders2", "db", 1, "e"), "true")
	next := New()
	if err := next.Restore(bytes.NewReader(machinetest.Dump(w, w.c))); err != nil {
		t.Fatal(err)
	}
	if got := next.Memos("default", "orders"); len(got) != 1 || string(got[0].Content) != "d" {
		t.Errorf("after a snapshot: %v", got)
	}
	w.c.machine.Level = 8
	w.want("below its level", w.memo("till", "orders", "db", 7, "f"), "REASON_FEATURE_LEVEL")
}

func TestOnlyTheMemoOfAnEndedSourceMakesRoomForAnother(t *testing.T) {
	w := newTills(t)
	w.mark("running", w.Now)
	for i := range MaxMemos - 1 {
		w.memo("till", "running", fmt.Sprint(i), 1, "")
	}
	w.c.machine.Now++
	w.memo("till", "ended", "db", 1, "")
	w.mark("second", w.Now)
	w.want("in the place of the ended one", w.memo("till", "second", "db", 1, ""), "true")
	w.want("that one", len(w.c.Memos("default", "ended")), "0")
	w.want("while all run", w.memo("till", "third", "db", 1, ""), "REASON_LIMIT_EXCEEDED")
	w.want("in the place of its own", w.memo("till", "running", "new", 1, ""), "true")
	w.want("all", len(w.c.memos.list("default", "")), fmt.Sprint(MaxMemos))
}

func TestTheGapOfAnotherRunIsNews(t *testing.T) {
	w := newTills(t)
	say := func(m *statev1.Watermark) string {
		m.Namespace, m.Spec, m.Source = "default", "till", "orders"
		w.c.machine.Now += int64(time.Hour)
		w.c.applyWatermarks(&statev1.SetWatermarks{Set: []*statev1.Watermark{m}})
		m = w.c.Watermarks("default", "")[0]
		return fmt.Sprint(m.Gaps, " ", m.GapReason, " ", time.Duration(w.c.machine.Now-m.GapTime))
	}
	w.want("the first", say(&statev1.Watermark{Gaps: 1, GapRun: 1, GapReason: "a"}), "1 a 0s")
	w.want("its repetition", say(&statev1.Watermark{Gaps: 1, GapRun: 1, GapReason: "a"}), "1 a 1h0m0s")
	w.want("a run that skips", say(&statev1.Watermark{Skipped: 1, SkippedRun: 2, GapRun: 2}), "1 a 2h0m0s")
	w.want("as many in that run", say(&statev1.Watermark{Gaps: 1, GapRun: 2, GapReason: "b"}), "1 b 0s")
}

func TestMemosDisplaceNoneOfAnotherSpecification(t *testing.T) {
	// fill keeps one memo of till, whose source has ended, and then more memos of order than there is room for.
	fill := func(level uint32) *tills {
		w := newTills(t)
		w.Do(machinetest.ApplySpecCommand("order", machinetest.Inline(t, machinetest.Order())))
		w.c.machine.Level = level
		w.memo("till", "ended", "db", 1, "")
		w.c.applyMemo(&statev1.SourceMemo{Namespace: "default", Source: "shared", Key: "db", Specs: []string{"order", "till"}})
		for i := range MaxMemos {
			w.c.machine.Now++
			w.want("a memo of order", w.memo("order", "busy", fmt.Sprint(i), 1, ""), "true")
		}
		return w
	}
	kept := func(w *tills) string {
		return fmt.Sprint(len(w.c.Memos("default", "ended")), len(w.c.Memos("default", "shared")), len(w.c.Memos("default", "busy")))
	}
	w := fill(feature.MemosApart - 1)
	w.want("before its level", kept(w), fmt.Sprint(0, 0, MaxMemos))

	w = fill(feature.MemosApart)
	w.want("the memos of till, of both and of order", kept(w), fmt.Sprint(1, 1, MaxMemos-1))
	w.c.applyWatermarks(&statev1.SetWatermarks{Set: []*statev1.Watermark{{Namespace: "default", Spec: "order", Source: "busy"}}})
	w.want("one too many for order", w.memo("order", "other", "db", 1, ""), "REASON_LIMIT_EXCEEDED")
	w.want("till still has room", w.memo("till", "new", "db", 1, ""), "true")
	w.want("without displacing any", kept(w), fmt.Sprint(1, 1, MaxMemos-1))
	w.c.applyMemo(&statev1.SourceMemo{Namespace: "default", Source: "shared2", Key: "db", Specs: []string{"till", "order"}})
	w.want("a memo of both displaces only where it needs room", kept(w), fmt.Sprint(1, 0, MaxMemos-1))
}
